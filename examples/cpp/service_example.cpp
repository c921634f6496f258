// Uses every call of cache_service.h. For TLS and a token, set CACHE_CA_FILE and CACHE_TOKEN_FILE.
//
//   service_example [HOST [PORT]]
#include <cstdlib>
#include <iostream>

#include "cache/network/cache_service.h"

template <typename Response>
Response must(Response response) {
  if (!response.success) {
    std::cerr << response.error_code << ": " << response.error_message << "\n";
    std::exit(1);
  }
  return response;
}

int main(int argc, char** argv) {
  CacheClient client;
  must(client.connect(argc > 1 ? argv[1] : "localhost", argc > 2 ? std::atoi(argv[2]) : 8080));

  MultiLevelKey checking{"account:4711", "checking"};
  MultiLevelKey savings{"account:4711", "savings"};
  must(client.put(checking, DataEntry{"100", 0}));
  GetResponse read = must(client.get(checking));
  std::cout << "get: " << read.data.value << "\n";

  // The second write fails, because the first has changed the version.
  for (const char* value : {"90", "80"}) {
    WriteResponse written = client.put_if_version_match(checking, DataEntry{value, 0}, read.data.version);
    std::cout << "put_if_version_match " << value << ": " << (written.success ? "stored" : written.error_code) << "\n";
  }

  must(client.multi_put({{checking, {"50"}}, {savings, {"40"}}}, true));
  for (const GetResponse& result : must(client.multi_get({checking, savings, {"account:4711", "loan"}})).results) {
    std::cout << "multi_get: " << (result.found ? result.data.value : "absent") << "\n";
  }

  RangeQuery query;
  query.start_key = {"account:4711", ""};
  query.end_key = {"account:4711", "~"};
  query.limit = 100;
  for (const auto& [key, data] : must(client.range_scan(query)).entries) {
    std::cout << "range_scan: " << key.secondary << " = " << data.value << "\n";
    must(client.remove(key));
  }
  std::cout << "after remove: " << (must(client.get(checking)).found ? "found" : "absent") << "\n";
}

#include "cache/network/cache_service.h"

#include <algorithm>
#include <cstdlib>
#include <functional>
#include <nlohmann/json.hpp>
#include <cstdio>
#include <random>
#include <thread>

#include "cache/network/connection.h"
#include "cache/network/encoding.h"

namespace {

using namespace cache::network;
using nlohmann::json;
using std::chrono::milliseconds;

constexpr std::size_t kMaxPageEntries = 1000;  // the server's limit
constexpr std::size_t kMaxQuotedBytes = 1000;  // of an unexpected response; enough for the advice of a TLS port
constexpr milliseconds kFirstBackoff{20};
constexpr milliseconds kMaxBackoff{1000};

// Reads the body of a successful response. It may throw if the body has another shape.
using Reader = std::function<void(const json&)>;

// The result of one attempt. For a read, only the fields of CacheResponse matter.
struct Attempt : WriteResponse {
  bool retryable = false;
};

template <typename Response>
Response with_status(const CacheResponse& status) {
  Response response;
  static_cast<CacheResponse&>(response) = status;
  return response;
}

void read_error(const json& error, WriteResponse& response) {
  response.success = false;
  response.error_code = error.at("code").get<std::string>();
  response.error_message = error.at("message").get<std::string>();
  response.version = error.value("have", std::uint64_t{0});
  std::string outcome = error.value("outcome", "");
  response.outcome = WriteOutcome::unknown;
  if (outcome == "applied") response.outcome = WriteOutcome::applied;
  if (outcome == "not_applied") response.outcome = WriteOutcome::not_applied;
}

Attempt interpret(const Exchange& exchange, const Reader& read) {
  auto attempt = with_status<Attempt>(exchange);
  attempt.outcome = exchange.body_sent ? WriteOutcome::unknown : WriteOutcome::not_applied;
  if (!exchange.success) {
    attempt.retryable = exchange.error_code == "network";
    return attempt;
  }
  try {
    json body = json::parse(exchange.body);
    if (exchange.status == 200) {
      read(body);
      attempt.outcome = WriteOutcome::applied;
    } else {
      read_error(body.at("error"), attempt);
    }
  } catch (const std::exception&) {
    attempt.success = false;
    attempt.error_code = "bad_response";
    attempt.error_message = "unexpected response; check the port and the TLS settings: HTTP " +
                            std::to_string(exchange.status) + ": " + exchange.body.substr(0, kMaxQuotedBytes);
  }
  attempt.retryable = (exchange.status >= 502 && exchange.status <= 504) || attempt.error_code == "conflict";
  return attempt;
}

// Sends a request until it has a final result or the call times out. A request that is not idempotent is retried
// only while no attempt can have been applied.
WriteResponse call(Connection* connection, const Request& request, bool idempotent, const Reader& read) {
  if (!connection) return with_status<WriteResponse>({false, "not_connected", "call connect first, and check its result"});
  if (!connection->failure().empty()) {
    connection->report_failure();  // a program that ignores the result of connect would otherwise fail in silence
    return with_status<WriteResponse>({false, "not_connected", "connect failed: " + connection->failure()});
  }
  const ConnectOptions& options = connection->options();
  const auto started = std::chrono::steady_clock::now();
  auto remaining = [&] {
    return options.call_timeout - std::chrono::duration_cast<milliseconds>(std::chrono::steady_clock::now() - started);
  };
  bool uncertain = false;
  for (milliseconds backoff = kFirstBackoff;; backoff = std::min(2 * backoff, kMaxBackoff)) {
    Attempt attempt = interpret(connection->send(request, std::min(options.attempt_timeout, remaining())), read);
    // Only these results also cover the earlier attempts.
    if (attempt.outcome == WriteOutcome::applied || attempt.error_code == "version_mismatch") return attempt;
    uncertain = uncertain || attempt.outcome == WriteOutcome::unknown;
    if (uncertain) attempt.outcome = WriteOutcome::unknown;
    if (!attempt.retryable || (uncertain && !idempotent) || remaining() <= 2 * backoff) return attempt;
    std::this_thread::sleep_for(backoff);
  }
}

// It keeps no state, so forked processes get different IDs. The last 12 digits mark the ID as generated, which shortens its retention.
std::string new_request_id() {
  std::random_device random;
  char id[33];
  std::snprintf(id, sizeof id, "%08x%08x%04xd15ca70e9b42", random(), random(), random() & 0xffffU);
  return id;
}

json put_operation(const MultiLevelKey& key, const DataEntry& data, const WriteOptions& options) {
  json operation = {{"op", "put"}, {"key", join_key(key)}, {"value", base64_encode(data.value)}, {"encoding", "base64"}};
  if (options.ttl.count() != 0) operation["ttl"] = std::to_string(options.ttl.count()) + "ms";
  return operation;
}

// Returns one response per operation.
std::vector<WriteResponse> write_batch(Connection* connection, const json& operations, bool atomic,
                                       const WriteOptions& options) {
  Request request{"/api/multiput", json{{"ops", operations}, {"atomic", atomic}}.dump(), options.request_id};
  if (atomic && request.request_id.empty()) request.request_id = new_request_id();
  std::vector<WriteResponse> results(operations.size());
  WriteResponse batch = call(connection, request, atomic, [&](const json& body) {
    for (std::size_t i = 0; i < results.size(); i++) {
      const json& result = body.at("results").at(i);
      results[i].success = true;
      results[i].outcome = WriteOutcome::applied;
      results[i].version = result.at("version").get<std::uint64_t>();
      if (result.contains("error")) read_error(result.at("error"), results[i]);
    }
  });
  for (WriteResponse& result : results) {
    if (!batch.success) result = batch;
    result.request_id = request.request_id;
  }
  return results;
}

WriteResponse write_one(Connection* connection, const json& operation, const WriteOptions& options) {
  return write_batch(connection, json::array({operation}), true, options).front();
}

DataEntry read_entry(const json& item) {
  return {base64_decode(item.value("value", "")), item.at("version").get<std::uint64_t>()};
}

ConnectResponse check_server(Connection& connection, const std::string& host, int port) {
  if (host.empty() || host.find_first_of("/@?# ") != std::string::npos || port < 1 || port > 65535) {
    return {{false, "invalid", "expected a host name or IP address, not a URL, and a port from 1 to 65535"}};
  }
  Attempt attempt = interpret(connection.send({"/api/version"}, connection.options().attempt_timeout),
                              [](const json& body) { body.at("version"); });
  // A token that may only use keys is valid too.
  if (!attempt.success && attempt.error_code != "permission_denied") return with_status<ConnectResponse>(attempt);
  return {{true, "", ""}};
}

std::string environment(const char* name) {
  const char* value = std::getenv(name);
  return value ? value : "";
}

}  // namespace

CacheClient::CacheClient() = default;
CacheClient::CacheClient(CacheClient&&) noexcept = default;
CacheClient& CacheClient::operator=(CacheClient&&) noexcept = default;
CacheClient::~CacheClient() = default;

ConnectResponse CacheClient::connect(const std::string& host, int port) {
  ConnectOptions options;
  options.ca_file = environment("CACHE_CA_FILE");
  options.token = environment("CACHE_TOKEN");
  options.token_file = environment("CACHE_TOKEN_FILE");
  return connect(host, port, options);
}

ConnectResponse CacheClient::connect(const std::string& host, int port, const ConnectOptions& options) {
  connection_ = std::make_unique<Connection>(host, port, options);
  ConnectResponse response = check_server(*connection_, host, port);
  if (!response) connection_->set_failure(response.error_code + ": " + response.error_message);
  return response;
}

WriteResponse CacheClient::put(const MultiLevelKey& key, const DataEntry& data, const WriteOptions& options) {
  return write_one(connection_.get(), put_operation(key, data, options), options);
}

GetResponse CacheClient::get(const MultiLevelKey& key) {
  MultiGetResponse response = multi_get({key});
  return response.success ? std::move(response.results.front()) : with_status<GetResponse>(response);
}

WriteResponse CacheClient::put_if_version_match(const MultiLevelKey& key, const DataEntry& data, std::uint64_t version,
                                                const WriteOptions& options) {
  json operation = put_operation(key, data, options);
  operation["if_version"] = version;
  return write_one(connection_.get(), operation, options);
}

WriteResponse CacheClient::remove(const MultiLevelKey& key, const WriteOptions& options) {
  return write_one(connection_.get(), {{"op", "delete"}, {"key", join_key(key)}}, options);
}

RangeResponse CacheClient::range_scan(const RangeQuery& query) {
  std::string range = "/api/scan?encoding=base64";
  if (query.start_key != MultiLevelKey{}) range += "&start=" + percent_encode(join_key(query.start_key));
  if (query.end_key != MultiLevelKey{}) range += "&end=" + percent_encode(join_key(query.end_key));
  const std::size_t limit = query.limit == 0 ? SIZE_MAX : query.limit;
  RangeResponse response;
  response.next_cursor = query.cursor;
  do {
    std::size_t count = std::min(limit - response.entries.size(), kMaxPageEntries);
    Request request{range + "&limit=" + std::to_string(count) + "&cursor=" + percent_encode(response.next_cursor)};
    CacheResponse page = call(connection_.get(), request, true, [&](const json& body) {
      for (const json& item : body.at("items")) {
        response.entries.emplace_back(split_key(item.at("key").get<std::string>()), read_entry(item));
      }
      response.next_cursor = body.at("next_cursor").get<std::string>();
    });
    if (!page.success) return with_status<RangeResponse>(page);
  } while (!response.next_cursor.empty() && response.entries.size() < limit);
  response.success = true;
  return response;
}

MultiGetResponse CacheClient::multi_get(const std::vector<MultiLevelKey>& keys) {
  MultiGetResponse response;
  response.success = true;
  if (keys.empty()) return response;
  json request;
  for (const MultiLevelKey& key : keys) request["keys"].push_back(join_key(key));
  auto read = [&](const json& body) {
    for (std::size_t i = 0; i < keys.size(); i++) {
      GetResponse& result = response.results.emplace_back();
      result.success = true;
      result.data = read_entry(body.at("items").at(i));
      result.found = result.data.version != 0;
    }
  };
  CacheResponse status = call(connection_.get(), {"/api/multiget?encoding=base64", request.dump()}, true, read);
  if (!status.success) return with_status<MultiGetResponse>(status);
  return response;
}

MultiPutResponse CacheClient::multi_put(const std::vector<std::pair<MultiLevelKey, DataEntry>>& entries, bool atomic,
                                        const WriteOptions& options) {
  MultiPutResponse response;
  response.success = true;
  if (entries.empty()) return response;
  json operations;
  for (const auto& [key, data] : entries) operations.push_back(put_operation(key, data, options));
  response.results = write_batch(connection_.get(), operations, atomic, options);
  for (const WriteResponse& result : response.results) {
    if (response.success && !result.success) static_cast<CacheResponse&>(response) = result;
  }
  return response;
}

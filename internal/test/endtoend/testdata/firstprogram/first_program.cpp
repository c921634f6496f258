// A newcomer's first program. It includes one header, and does not check the result of connect.
#include "cache/network/cache_service.h"

int main() {
  auto bank = std::make_unique<CacheClient>();
  bank->connect("127.0.0.1", 8080);

  MultiLevelKey owner("account:17", "owner");
  DataEntry name("Mei Lin", 1);
  auto stored = bank->put(owner, name);
  auto loaded = bank->get(owner);
  if (loaded.found) {
    std::cout << "owner " << loaded.data.value << std::endl;
  }

  auto guessed = bank->put_if_version_match(owner, name, 1);
  auto matched = bank->put_if_version_match(owner, name, loaded.data.version);
  auto removed = bank->remove(owner);

  std::vector<std::pair<MultiLevelKey, DataEntry>> limits = {
      {{"account:17", "limit"}, {"500", 1}},
      {{"account:18", "limit"}, {"900", 1}},
  };
  auto batch = bank->multi_put(limits, true);

  std::vector<MultiLevelKey> wanted = {{"account:17", "limit"}, {"account:17", "owner"}};
  auto several = bank->multi_get(wanted);

  RangeQuery accounts;
  accounts.start_key = MultiLevelKey("account:10", "");
  accounts.end_key = MultiLevelKey("account:20", "");
  accounts.limit = 50;
  auto listed = bank->range_scan(accounts);

  if (stored.success && matched.success && removed.success && batch.success && several.success) {
    std::cout << guessed.error_code << ", found " << several.results[0].found << several.results[1].found << ", listed "
              << listed.entries.size() << std::endl;
  }
}

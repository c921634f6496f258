// A C++17 client for DistributedCache. It sends the DC.* commands over the Redis protocol with hiredis.
#pragma once

#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>
#include <stdexcept>
#include <string>
#include <vector>

struct redisContext;
struct redisReply;

namespace cache {

// The commit time of a write in microseconds. 0 stands for an absent key.
using Version = std::uint64_t;

// Both parts may hold any bytes.
struct Key {
  std::string primary;
  std::string secondary;
};

struct Item {
  Key key;
  std::string value;
  Version version = 0;
  std::int64_t expires_at_ms = 0;  // Unix time, or 0 if the item does not expire
};

// One write of multi_put.
struct Write {
  Key key;
  std::optional<std::string> value;        // none removes the key
  std::optional<Version> if_version = {};  // 0 requires that the key is absent
  std::chrono::milliseconds ttl{0};        // 0 never expires
};

// One page of range_scan.
struct Page {
  std::vector<Item> items;
  std::string cursor;  // empty on the last page
};

// A call failed. Unless it is an Indeterminate, nothing was written.
class Error : public std::runtime_error {
 public:
  using std::runtime_error::runtime_error;
};

// A condition of multi_put did not hold. Nothing was written.
class VersionMismatch : public Error {
 public:
  VersionMismatch(const std::string& message, std::size_t index, Version current)
      : Error(message), index(index), current(current) {}
  std::size_t index;  // of the write whose condition failed
  Version current;    // the version that its key has
};

// A write may have been applied. DC.OUTCOME with request_id can tell later.
class Indeterminate : public Error {
 public:
  Indeterminate(const std::string& message, std::string request_id)
      : Error(message), request_id(std::move(request_id)) {}
  std::string request_id;
};

struct Options {
  std::string token;  // for servers with --auth; it is sent only to loopback addresses, such as that of a TLS proxy
  // How long to wait for one server before trying the next.
  std::chrono::milliseconds attempt_timeout{2000};
  // How long a call keeps trying. Keep it below the servers' retention of generated request IDs (10 minutes).
  std::chrono::milliseconds call_timeout{30000};
};

// CacheClient uses one server at a time and moves to the next when that one fails. It repeats a
// write with the same request ID, so the write is applied at most once.
//
// It is not thread-safe: use one per thread. The program must ignore SIGPIPE, as with any use of hiredis.
class CacheClient {
 public:
  // Each address is "host:port" or "[IPv6]:port" of a server's --redis-port. Connects on first use.
  explicit CacheClient(const std::vector<std::string>& addresses, Options options = {});

  // Stores a value and returns its version.
  Version put(const Key& key, const std::string& value, std::chrono::milliseconds ttl = {});

  std::optional<Item> get(const Key& key);

  // Stores a value only if the key has the expected version. Returns the new version, or none on a mismatch.
  std::optional<Version> put_if_version_match(const Key& key, const std::string& value, Version expected,
                                              std::chrono::milliseconds ttl = {});

  // Removes a key and reports whether it existed.
  bool remove(const Key& key);

  // Returns up to limit (at most 1,000) items from start to before end. An empty primary is no
  // bound. Pass a page's cursor to get the next one.
  Page range_scan(const Key& start, const Key& end, int limit = 100, const std::string& cursor = "");

  // Reads all keys as of one moment.
  std::vector<std::optional<Item>> multi_get(const std::vector<Key>& keys);

  // Applies all writes or none. Returns the new or the removed version of each. Throws VersionMismatch.
  std::vector<Version> multi_put(const std::vector<Write>& writes);

 private:
  struct Free {
    void operator()(redisContext* context) const;
    void operator()(redisReply* reply) const;
  };
  using Reply = std::unique_ptr<redisReply, Free>;
  using Command = std::vector<std::string>;
  struct Address {
    std::string host;
    int port;
  };

  Reply call(const Command& command, const std::string& request_id = "");
  Reply send(const Command& command, std::string& failure);
  bool connect(std::string& failure);

  std::vector<Address> addresses_;
  Options options_;
  std::size_t current_ = 0;
  std::unique_ptr<redisContext, Free> connection_;
};

}  // namespace cache

// A C++17 client for the HTTP API of DistributedCache. Calls report failures in their response and throw nothing
// except std::bad_alloc.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <iostream>  // for programs that include only this header
#include <memory>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

namespace cache::network {
class Connection;
}

// C++17 needs constructors for MultiLevelKey key("a", "b"). From C++20 on, an aggregate accepts that too, and also designated
// initializers. Clang does so from version 16. To use designated initializers elsewhere, define CACHE_AGGREGATES.
#if defined(__cpp_aggregate_paren_init) && !defined(CACHE_AGGREGATES)
#define CACHE_AGGREGATES
#endif

// Both parts may hold any bytes. The primary must not be empty.
struct MultiLevelKey {
  std::string primary{};
  std::string secondary{};

#ifndef CACHE_AGGREGATES
  MultiLevelKey() = default;
  MultiLevelKey(std::string primary_key, std::string secondary_key = {})
      : primary(std::move(primary_key)), secondary(std::move(secondary_key)) {}
#endif

  friend bool operator==(const MultiLevelKey& a, const MultiLevelKey& b) {
    return a.primary == b.primary && a.secondary == b.secondary;
  }
  friend bool operator!=(const MultiLevelKey& a, const MultiLevelKey& b) { return !(a == b); }
  friend bool operator<(const MultiLevelKey& a, const MultiLevelKey& b) {
    return std::tie(a.primary, a.secondary) < std::tie(b.primary, b.secondary);
  }
};

struct DataEntry {
  std::string value{};        // any bytes
  std::uint64_t version = 0;  // the commit time in microseconds; the server assigns it, so writes ignore it

#ifndef CACHE_AGGREGATES
  DataEntry() = default;
  DataEntry(std::string bytes, std::uint64_t at_version = 0) : value(std::move(bytes)), version(at_version) {}
#endif
};

struct RangeQuery {
  MultiLevelKey start_key{};  // inclusive; an empty key is no bound
  MultiLevelKey end_key{};    // exclusive; an empty key is no bound
  std::size_t limit = 0;      // 0 returns the whole range
  std::string cursor{};       // the next_cursor of an earlier response to the same range
};

struct CacheResponse {
  bool success = false;
  // An error code of the server, or not_connected, network, tls or bad_response. Empty on success.
  std::string error_code;
  std::string error_message;
};

struct ConnectResponse : CacheResponse {
  operator bool() const { return success; }
};

// A missing key is a success with found == false.
struct GetResponse : CacheResponse {
  bool found = false;
  DataEntry data;
};

enum class WriteOutcome { not_applied, applied, unknown };

struct WriteResponse : CacheResponse {
  WriteOutcome outcome = WriteOutcome::not_applied;
  // The new version. After remove, the deleted version, and after a mismatch, the current one. 0 means no such key.
  std::uint64_t version = 0;
  // To resolve an unknown outcome, repeat the call with this ID in WriteOptions.
  std::string request_id;
};

struct RangeResponse : CacheResponse {
  std::vector<std::pair<MultiLevelKey, DataEntry>> entries;
  std::string next_cursor;  // empty unless the range has more entries than the limit
};

struct MultiGetResponse : CacheResponse {
  std::vector<GetResponse> results;  // on success, one per key, in order
};

// success means that every entry was written.
struct MultiPutResponse : CacheResponse {
  std::vector<WriteResponse> results;  // always one per entry, in order
};

struct WriteOptions {
  std::chrono::milliseconds ttl{0};  // 0 never expires
  std::string request_id{};          // printable ASCII without spaces; generated if empty
};

struct ConnectOptions {
  bool tls = false;          // implied by ca_file and cert_file
  std::string ca_file{};     // PEM; the default is the system's certificate authorities
  std::string cert_file{};   // PEM client certificate
  std::string key_file{};    // its private key
  std::string token{};       // for servers with --auth; it needs TLS, except on a loopback address
  std::string token_file{};  // instead of token; it is read for each call, so it can be rotated
  std::chrono::milliseconds attempt_timeout{10000};
  // How long a call keeps retrying. Keep it below the server's retention of request IDs.
  std::chrono::milliseconds call_timeout{30000};
};

// CacheClient retries a call while the server is unreachable or unavailable. A write keeps its request ID, so it is
// applied at most once. Threads may share a client once connect has returned, but their calls take turns.
class CacheClient {
 public:
  CacheClient();
  CacheClient(CacheClient&&) noexcept;
  CacheClient& operator=(CacheClient&&) noexcept;
  ~CacheClient();

  // Connects to the server's main port, and checks its certificate and the token. It makes one attempt.
  // Without options, it uses the variables CACHE_CA_FILE, CACHE_TOKEN and CACHE_TOKEN_FILE, if they are set.
  // If it fails, later calls fail with not_connected, and the first of them writes the reason to std::cerr.
  ConnectResponse connect(const std::string& host, int port);
  ConnectResponse connect(const std::string& host, int port, const ConnectOptions& options);

  WriteResponse put(const MultiLevelKey& key, const DataEntry& data, const WriteOptions& options = {});

  GetResponse get(const MultiLevelKey& key);

  // Writes only if the key has this version, or is absent if it is 0. Otherwise error_code is version_mismatch.
  WriteResponse put_if_version_match(const MultiLevelKey& key, const DataEntry& data, std::uint64_t version,
                                     const WriteOptions& options = {});

  // Removing a missing key succeeds.
  WriteResponse remove(const MultiLevelKey& key, const WriteOptions& options = {});

  // Returns entries in key order. The result is not a snapshot.
  RangeResponse range_scan(const RangeQuery& query);

  // Reads up to 1,000 keys. The result is not a snapshot.
  MultiGetResponse multi_get(const std::vector<MultiLevelKey>& keys);

  // Writes up to 1,000 entries. If atomic is false, each succeeds or fails by itself. Such a batch cannot have a
  // request ID, so it is not retried once it may have been applied.
  MultiPutResponse multi_put(const std::vector<std::pair<MultiLevelKey, DataEntry>>& entries, bool atomic = true,
                             const WriteOptions& options = {});

 private:
  std::unique_ptr<cache::network::Connection> connection_;
};

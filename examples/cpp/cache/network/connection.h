// Internal: single HTTP exchanges with one server, on libcurl.
#pragma once

#include <curl/curl.h>

#include <mutex>

#include "cache/network/cache_service.h"

namespace cache::network {

struct Request {
  std::string target;        // path and query
  std::string body{};        // a request with a body is a POST
  std::string request_id{};  // the Idempotency-Key
};

// success means that a complete HTTP response arrived, with any status.
struct Exchange : CacheResponse {
  bool body_sent = false;  // if false, the server cannot have applied the request
  long status = 0;
  std::string body;
};

class Connection {
 public:
  Connection(const std::string& host, int port, ConnectOptions options);

  // Sends the body of a request at most once.
  Exchange send(const Request& request, std::chrono::milliseconds timeout);

  const ConnectOptions& options() const { return options_; }

  // Why connect failed; empty if it succeeded. Set it before threads share the connection.
  const std::string& failure() const { return failure_; }
  void set_failure(std::string message) { failure_ = std::move(message); }

  // Writes the failure to std::cerr, the first time only.
  void report_failure();

 private:
  ConnectOptions options_;
  std::string failure_;
  std::once_flag reported_;
  std::string base_url_;
  bool exposed_ = false;  // requests cross the network without TLS

  std::mutex mutex_;  // protects the fields below
  char error_[CURL_ERROR_SIZE] = {};
  std::unique_ptr<CURL, decltype(&curl_easy_cleanup)> curl_{nullptr, curl_easy_cleanup};
};

}  // namespace cache::network

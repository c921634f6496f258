#include "cache/network/connection.h"

#include <algorithm>
#include <fstream>
#include <stdexcept>
#include <string_view>

namespace cache::network {
namespace {

// Far above the largest response of the server, which has 8 MiB of values and 1,000 escaped keys.
constexpr std::size_t kMaxResponseBytes = 128 << 20;
constexpr std::size_t kMaxTokenBytes = 64 << 10;

using Headers = std::unique_ptr<curl_slist, decltype(&curl_slist_free_all)>;

std::size_t read_body(char* buffer, std::size_t size, std::size_t count, void* state) {
  auto& rest = *static_cast<std::string_view*>(state);
  std::size_t copied = rest.copy(buffer, size * count);
  rest.remove_prefix(copied);
  return copied;
}

// libcurl would silently send a request again if a reused connection breaks. The response would then describe only
// the second attempt.
int refuse_rewind(void*, curl_off_t, int) { return CURL_SEEKFUNC_FAIL; }

std::size_t append_body(char* data, std::size_t, std::size_t count, void* state) {
  auto& body = *static_cast<std::string*>(state);
  if (body.size() + count > kMaxResponseBytes) return 0;
  try {
    body.append(data, count);
  } catch (const std::bad_alloc&) {  // it must not unwind through C
    return 0;
  }
  return count;
}

std::string trim(const std::string& text) {
  constexpr char space[] = " \t\r\n";
  std::size_t first = text.find_first_not_of(space);
  if (first == std::string::npos) return "";
  return text.substr(first, text.find_last_not_of(space) - first + 1);
}

std::string read_token(const std::string& path) {
  std::string text(kMaxTokenBytes, '\0');
  std::ifstream file(path, std::ios::binary);
  file.read(text.data(), text.size());
  if (!file.eof()) throw std::invalid_argument("the token file " + path + " is missing, unreadable or too large");
  text.resize(file.gcount());
  if (text.compare(0, 3, "\xEF\xBB\xBF") == 0) text.erase(0, 3);
  text = trim(text);
  if (text.empty()) throw std::invalid_argument("the token file " + path + " is empty");
  return text;
}

// Keeps a value from ending its header line.
const std::string& header_value(const std::string& name, const std::string& value) {
  if (std::any_of(value.begin(), value.end(), [](unsigned char c) { return c <= ' ' || c > '~'; })) {
    throw std::invalid_argument("the " + name + " must be one line of printable ASCII without spaces (not UTF-16)");
  }
  return value;
}

// The name has brackets if it is an IPv6 address.
bool is_loopback(const std::string& name) {
  bool ipv4 = name.compare(0, 4, "127.") == 0 && name.find_first_not_of("0123456789.") == std::string::npos;
  return ipv4 || name == "localhost" || name == "[::1]";
}

Headers headers_for(const Request& request, const ConnectOptions& options, bool exposed) {
  Headers headers(curl_slist_append(nullptr, "Expect:"), curl_slist_free_all);
  auto add = [&](const std::string& line) {
    if (!headers || !curl_slist_append(headers.get(), line.c_str())) throw std::bad_alloc();
  };
  add("Content-Type: application/json");
  std::string token = options.token_file.empty() ? trim(options.token) : read_token(options.token_file);
  if (!token.empty() && exposed) throw std::invalid_argument("refusing to send the token unencrypted; set tls, or ca_file for a private CA");
  if (!token.empty()) add("Authorization: Bearer " + header_value("token", token));
  if (!request.request_id.empty()) add("Idempotency-Key: " + header_value("request ID", request.request_id));
  return headers;
}

const char* error_code(CURLcode code) {
  switch (code) {
    case CURLE_URL_MALFORMAT:
      return "invalid";
    case CURLE_PEER_FAILED_VERIFICATION:
    case CURLE_SSL_CACERT_BADFILE:
    case CURLE_SSL_CERTPROBLEM:
      return "tls";
    default:
      return "network";
  }
}

}  // namespace

Connection::Connection(const std::string& host, int port, ConnectOptions options) : options_(std::move(options)) {
  static const CURLcode initialized = curl_global_init(CURL_GLOBAL_DEFAULT);
  if (initialized == CURLE_OK) curl_.reset(curl_easy_init());
  CURL* curl = curl_.get();
  if (!curl) throw std::bad_alloc();

  bool tls = options_.tls || !options_.ca_file.empty() || !options_.cert_file.empty();
  bool bare_ipv6 = host.find(':') != std::string::npos && host.front() != '[';
  std::string name = bare_ipv6 ? "[" + host + "]" : host;
  base_url_ = (tls ? "https://" : "http://") + name + ":" + std::to_string(port);
  exposed_ = !tls && !is_loopback(name);
  if (is_loopback(name)) curl_easy_setopt(curl, CURLOPT_PROXY, "");
  if (!options_.ca_file.empty()) {
    curl_easy_setopt(curl, CURLOPT_CAINFO, options_.ca_file.c_str());
    curl_easy_setopt(curl, CURLOPT_CAPATH, static_cast<const char*>(nullptr));  // trust no other authority
  }
  if (!options_.cert_file.empty()) curl_easy_setopt(curl, CURLOPT_SSLCERT, options_.cert_file.c_str());
  if (!options_.key_file.empty()) curl_easy_setopt(curl, CURLOPT_SSLKEY, options_.key_file.c_str());
  curl_easy_setopt(curl, CURLOPT_HTTP_VERSION, static_cast<long>(CURL_HTTP_VERSION_1_1));
  curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
  curl_easy_setopt(curl, CURLOPT_ERRORBUFFER, error_);
  curl_easy_setopt(curl, CURLOPT_READFUNCTION, read_body);
  curl_easy_setopt(curl, CURLOPT_SEEKFUNCTION, refuse_rewind);
  curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, append_body);
}

void Connection::report_failure() {
  std::call_once(reported_, [this] { std::cerr << "CacheClient is used although connect failed: " << failure_ << std::endl; });
}

Exchange Connection::send(const Request& request, std::chrono::milliseconds timeout) {
  Exchange exchange;
  Headers headers(nullptr, curl_slist_free_all);
  try {
    headers = headers_for(request, options_, exposed_);
  } catch (const std::invalid_argument& error) {
    exchange.error_code = "invalid";
    exchange.error_message = error.what();
    return exchange;
  }

  std::lock_guard<std::mutex> lock(mutex_);
  CURL* curl = curl_.get();
  std::string_view unsent = request.body;
  curl_easy_setopt(curl, request.body.empty() ? CURLOPT_HTTPGET : CURLOPT_POST, 1L);
  curl_easy_setopt(curl, CURLOPT_POSTFIELDSIZE_LARGE, static_cast<curl_off_t>(unsent.size()));
  curl_easy_setopt(curl, CURLOPT_READDATA, &unsent);
  curl_easy_setopt(curl, CURLOPT_WRITEDATA, &exchange.body);
  curl_easy_setopt(curl, CURLOPT_HTTPHEADER, headers.get());
  curl_easy_setopt(curl, CURLOPT_TIMEOUT_MS, std::max<long>(timeout.count(), 1));
  error_[0] = '\0';
  CURLcode code = curl_easy_setopt(curl, CURLOPT_URL, (base_url_ + request.target).c_str());
  code = code == CURLE_OK ? curl_easy_perform(curl) : CURLE_URL_MALFORMAT;

  exchange.body_sent = unsent.empty();
  exchange.success = code == CURLE_OK;
  curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &exchange.status);
  if (!exchange.success) {
    const char* reason = error_[0] ? error_ : curl_easy_strerror(code);
    if (code == CURLE_SEND_FAIL_REWIND) reason = "the connection closed before the response arrived";
    exchange.error_code = error_code(code);
    exchange.error_message = base_url_ + ": " + reason;
  }
  return exchange;
}

}  // namespace cache::network

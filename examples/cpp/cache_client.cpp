#include "cache_client.h"

#include <hiredis/hiredis.h>
#include <sys/time.h>

#include <cstdio>
#include <random>
#include <sstream>
#include <thread>

namespace cache {
namespace {

constexpr std::chrono::milliseconds kRetryPause{20};

std::string text(const redisReply* reply) { return std::string(reply->str, reply->len); }

std::string error_code(const std::string& message) { return message.substr(0, message.find(' ')); }

bool is_loopback(const std::string& host) {
  const bool ipv4 = host.compare(0, 4, "127.") == 0 && host.find_first_not_of("0123456789.") == std::string::npos;
  return ipv4 || host == "localhost" || host == "::1";
}

// Checks the shape of a reply, in case the address belongs to some other service.
const redisReply* expect(const redisReply* reply, int type, std::size_t elements = 0) {
  if (reply->type != type || reply->elements < elements) throw Error("unexpected reply from the server");
  return reply;
}

std::optional<Item> to_item(const redisReply* reply) {
  if (reply->type == REDIS_REPLY_NIL) return std::nullopt;
  redisReply** field = expect(reply, REDIS_REPLY_ARRAY, 5)->element;
  return Item{{text(field[0]), text(field[1])}, text(field[2]), static_cast<Version>(field[3]->integer), field[4]->integer};
}

// The last 12 digits mark the ID as generated, which shortens its retention.
std::string new_request_id() {
  std::random_device random;
  char id[33];
  std::snprintf(id, sizeof id, "%08x%08x%04xd15ca70e9b42", random(), random(), random() & 0xffffU);
  return id;
}

timeval to_timeval(std::chrono::milliseconds duration) {
  timeval result{};
  result.tv_sec = duration.count() / 1000;
  result.tv_usec = duration.count() % 1000 * 1000;
  return result;
}

}  // namespace

void CacheClient::Free::operator()(redisContext* context) const { redisFree(context); }
void CacheClient::Free::operator()(redisReply* reply) const { freeReplyObject(reply); }

CacheClient::CacheClient(const std::vector<std::string>& addresses, Options options) : options_(std::move(options)) {
  for (const std::string& address : addresses) {
    const std::size_t colon = address.rfind(':');
    std::istringstream digits(colon == std::string::npos ? "" : address.substr(colon + 1));
    int port = 0;
    if (!(digits >> port) || !digits.eof() || port < 1 || port > 65535 || colon == 0) {
      throw Error("address \"" + address + "\" is not host:port");
    }
    std::string host = address.substr(0, colon);
    if (host.front() == '[' && host.back() == ']') host = host.substr(1, host.size() - 2);
    addresses_.push_back({host, port});
  }
  if (addresses_.empty()) throw Error("at least one address is required");
}

Version CacheClient::put(const Key& key, const std::string& value, std::chrono::milliseconds ttl) {
  return multi_put({{key, value, std::nullopt, ttl}})[0];
}

std::optional<Item> CacheClient::get(const Key& key) { return to_item(call({"DC.GET", key.primary, key.secondary}).get()); }

std::optional<Version> CacheClient::put_if_version_match(const Key& key, const std::string& value, Version expected,
                                                         std::chrono::milliseconds ttl) {
  try {
    return multi_put({{key, value, expected, ttl}})[0];
  } catch (const VersionMismatch&) {
    return std::nullopt;
  }
}

bool CacheClient::remove(const Key& key) { return multi_put({{key, std::nullopt}})[0] != 0; }

Page CacheClient::range_scan(const Key& start, const Key& end, int limit, const std::string& cursor) {
  const Reply reply = call({"DC.SCAN", start.primary, start.secondary, end.primary, end.secondary,  //
                            "LIMIT", std::to_string(limit), "CURSOR", cursor});
  Page page;
  page.cursor = text(expect(reply.get(), REDIS_REPLY_ARRAY, 2)->element[0]);
  const redisReply* items = reply->element[1];
  for (std::size_t i = 0; i < items->elements; i++) page.items.push_back(to_item(items->element[i]).value());
  return page;
}

std::vector<std::optional<Item>> CacheClient::multi_get(const std::vector<Key>& keys) {
  if (keys.empty()) return {};
  Command command{"DC.MGET"};
  for (const Key& key : keys) command.insert(command.end(), {key.primary, key.secondary});
  const Reply reply = call(command);
  expect(reply.get(), REDIS_REPLY_ARRAY, keys.size());
  std::vector<std::optional<Item>> items;
  for (std::size_t i = 0; i < keys.size(); i++) items.push_back(to_item(reply->element[i]));
  return items;
}

std::vector<Version> CacheClient::multi_put(const std::vector<Write>& writes) {
  if (writes.empty()) return {};
  const std::string id = new_request_id();
  Command command{"DC.BATCH", "ID", id};
  for (const Write& write : writes) {
    command.insert(command.end(), {write.value ? "PUT" : "DEL", write.key.primary, write.key.secondary});
    if (write.value) command.push_back(*write.value);
    if (write.if_version) command.insert(command.end(), {"IFVERSION", std::to_string(*write.if_version)});
    if (write.ttl.count() != 0) command.insert(command.end(), {"PX", std::to_string(write.ttl.count())});
  }
  const Reply reply = call(command, id);
  expect(reply.get(), REDIS_REPLY_ARRAY, writes.size());
  std::vector<Version> versions;
  for (std::size_t i = 0; i < writes.size(); i++) versions.push_back(reply->element[i]->integer);
  return versions;
}

// Tries the servers in turn until one gives a final answer. request_id is empty for a read.
CacheClient::Reply CacheClient::call(const Command& command, const std::string& request_id) {
  const auto deadline = std::chrono::steady_clock::now() + options_.call_timeout;
  bool may_be_applied = false;
  for (;;) {
    std::string failure;
    if (connection_ || connect(failure)) {
      Reply reply = send(command, failure);
      if (reply && reply->type != REDIS_REPLY_ERROR) return reply;
      may_be_applied |= !reply || error_code(failure) == "INDETERMINATE" || error_code(failure) == "APPLIED";
    }
    std::istringstream words(failure);
    std::string code;
    std::size_t index = 0;
    Version current = 0;
    if (words >> code && code == "MISMATCH" && words >> index >> current) throw VersionMismatch(failure, index, current);

    const bool retry = code == "CONNECTION" || code == "INDETERMINATE" || code == "CLUSTERDOWN" || code == "TRYAGAIN" || code == "LOADING";
    if (!retry || std::chrono::steady_clock::now() >= deadline) {
      if (may_be_applied && !request_id.empty()) throw Indeterminate(failure, request_id);
      throw Error(failure);
    }
    connection_.reset();
    current_ = (current_ + 1) % addresses_.size();
    std::this_thread::sleep_for(kRetryPause);
  }
}

// Returns the reply, or null if the connection broke. Sets failure for that and for an error reply.
CacheClient::Reply CacheClient::send(const Command& command, std::string& failure) {
  std::vector<const char*> words;
  std::vector<std::size_t> lengths;
  for (const std::string& word : command) {
    words.push_back(word.data());
    lengths.push_back(word.size());
  }
  Reply reply(static_cast<redisReply*>(redisCommandArgv(connection_.get(), static_cast<int>(words.size()), words.data(), lengths.data())));
  if (!reply) {
    failure = "CONNECTION to " + addresses_[current_].host + " broke: " + connection_->errstr;
    connection_.reset();
  } else if (reply->type == REDIS_REPLY_ERROR) {
    failure = text(reply.get());
  }
  return reply;
}

bool CacheClient::connect(std::string& failure) {
  const Address& address = addresses_[current_];
  if (!options_.token.empty() && !is_loopback(address.host)) {
    failure = "INSECURE refusing to send the token to " + address.host + " unencrypted; use a local TLS proxy";
    return false;
  }
  const timeval timeout = to_timeval(options_.attempt_timeout);
  connection_.reset(redisConnectWithTimeout(address.host.c_str(), address.port, timeout));
  if (!connection_ || connection_->err || redisSetTimeout(connection_.get(), timeout) != REDIS_OK) {
    failure = "CONNECTION to " + address.host + ":" + std::to_string(address.port) + " failed: " + (connection_ ? connection_->errstr : "out of memory");
  } else if (!options_.token.empty()) {
    send({"AUTH", options_.token}, failure);
  }
  if (!failure.empty()) connection_.reset();
  return failure.empty();
}

}  // namespace cache

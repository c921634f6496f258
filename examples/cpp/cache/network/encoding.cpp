#include "cache/network/encoding.h"

#include <curl/curl.h>

#include <stdexcept>
#include <string_view>

namespace cache::network {
namespace {

constexpr std::string_view kBase64Digits = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

std::string percent_decode(const std::string& text) {
  int size = 0;
  std::unique_ptr<char, decltype(&curl_free)> bytes(curl_easy_unescape(nullptr, text.c_str(), 0, &size), curl_free);
  if (!bytes) throw std::bad_alloc();
  return std::string(bytes.get(), size);
}

}  // namespace

std::string percent_encode(const std::string& bytes) {
  constexpr std::string_view hex = "0123456789ABCDEF";
  constexpr std::string_view alphanumeric = kBase64Digits.substr(0, 62);
  std::string text;
  for (unsigned char byte : bytes) {
    if (alphanumeric.find(byte) != std::string_view::npos) {
      text += byte;
    } else {
      text += {'%', hex[byte >> 4], hex[byte & 15]};
    }
  }
  return text;
}

std::string join_key(const MultiLevelKey& key) {
  return percent_encode(key.primary) + ":" + percent_encode(key.secondary);
}

MultiLevelKey split_key(const std::string& text) {
  std::size_t colon = text.find(':');
  if (colon == std::string::npos) throw std::runtime_error("a key has no colon");
  return {percent_decode(text.substr(0, colon)), percent_decode(text.substr(colon + 1))};
}

std::string base64_encode(const std::string& bytes) {
  std::string text;
  std::uint32_t pending = 0;
  int bits = 0;
  for (unsigned char byte : bytes) {
    pending = pending << 8 | byte;
    bits += 8;
    while (bits >= 6) {
      bits -= 6;
      text += kBase64Digits[pending >> bits & 63];
    }
  }
  if (bits > 0) text += kBase64Digits[pending << (6 - bits) & 63];
  while (text.size() % 4 != 0) text += '=';
  return text;
}

std::string base64_decode(const std::string& text) {
  std::string bytes;
  std::uint32_t pending = 0;
  int bits = 0;
  for (char digit : std::string_view(text).substr(0, text.find_last_not_of('=') + 1)) {
    std::size_t value = kBase64Digits.find(digit);
    if (value == std::string_view::npos) throw std::runtime_error("a value is not base64");
    pending = pending << 6 | value;
    bits += 6;
    if (bits >= 8) {
      bits -= 8;
      bytes += static_cast<char>(pending >> bits);
    }
  }
  return bytes;
}

}  // namespace cache::network

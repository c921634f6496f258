// Internal: the text forms of keys and values in the HTTP API. Decoders throw std::runtime_error.
#pragma once

#include <string>

#include "cache/network/cache_service.h"

namespace cache::network {

std::string percent_encode(const std::string& bytes);

// The form primary:secondary, which unlike a JSON object can hold any bytes.
std::string join_key(const MultiLevelKey& key);
MultiLevelKey split_key(const std::string& text);

std::string base64_encode(const std::string& bytes);
std::string base64_decode(const std::string& text);

}  // namespace cache::network

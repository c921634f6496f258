-- In Redis, the timing of a collection can change where a table puts a key that was removed before.
if rawget(_G, 'collectgarbage') then collectgarbage('stop') end
local trace, fuel = {}, 0
local function tick() fuel = fuel - 1; if fuel < 0 then error('out of fuel', 0) end end
local function real(n) return n ~= n and 0 or n end
local function cut(s, ...) return s:sub(1, 30), ... end
local function show(v, depth)
  if type(v) == 'number' then return ('%.17g'):format(v) end
  if type(v) == 'string' then return '"' .. v .. '"' end
  if type(v) == 'function' or type(v) == 'table' and depth == 0 then return type(v) end
  if type(v) ~= 'table' then return tostring(v) end
  local parts = {'#' .. #v}
  for key, item in pairs(v) do parts[#parts + 1] = show(key) .. '=' .. show(item, depth - 1) end
  return '{' .. table.concat(parts, ' ') .. '}'
end
local function note(...)
  local parts = {...}
  for i = 1, select('#', ...) do parts[i] = show(parts[i], 2) end
  trace[#trace + 1] = table.concat(parts, ', ')
  return ...
end
local meta = {}
for event in ('add sub mul div mod pow unm concat eq lt call newindex'):gmatch('%a+') do
  meta['__' .. event] = function(...) note(event, ...); return #trace % 3 > 0 and #trace end
end
local o, p = setmetatable({1}, meta), setmetatable({2}, meta)
local a, b, c, s, u, x, y, list, t, f = 1, 2, 30, 'key:12', 'a b,c', false, nil, {3, 1, 2}, {k = 1}, note

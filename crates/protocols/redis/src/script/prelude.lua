-- Turns a fresh interpreter into a sandbox. Its globals are a template that no script can reach: each gets a copy.
local locate, describe, refusal = ...
-- These belong to the script that is running.
local invoke, must_stop, rehearse, set_resp3
local raw_pcall, raise, type, tonumber, select, globals = pcall, error, type, tonumber, select, _G
local compile, set_globals = loadstring, setfenv

-- These load code, reach the host, or run code where the hook that enforces the limits does not.
for _, name in ipairs { "dofile", "loadfile", "load", "loadstring", "print", "getfenv", "setfenv", "newproxy", "coroutine" } do
  globals[name] = nil
end

-- No hook runs while Lua searches, so `rehearse` and `locate` search first. See patterns.rs.
local raw_find, raw_match, raw_gmatch, raw_gsub = string.find, string.match, string.gmatch, string.gsub
-- Lua 5.1 recurses once for each element of a pattern.
local function check_length(pattern)
  if type(pattern) == "string" and #pattern > 4096 then
    raise(refusal("the pattern exceeds the limit of 4096 bytes"), 3)
  end
end
function string.find(text, pattern, first, is_plain)
  if not is_plain then check_length(pattern) end
  if is_plain or type(pattern) == "string" and not raw_find(pattern, "^%Z-[%^$*+?.(%[%%-]") then
    first = locate(text, pattern, first) or first
  else
    rehearse(text, pattern, first, 1, true)
  end
  return raw_find(text, pattern, first, is_plain)
end
function string.match(text, pattern, first)
  check_length(pattern)
  rehearse(text, pattern, first, 1, true)
  return raw_match(text, pattern, first)
end
-- Raises an error at the script's line. Level 2 is the function that has made a tail call to this one.
local function passed_on(name, ok, ...)
  if ok then return ... end
  if must_stop((...)) then raise((...), 0) end
  raise((raw_gsub((...), "'%?'", "'" .. name .. "'")), 3)
end
function string.gmatch(text, pattern)
  check_length(pattern)
  local raw_next, first = raw_gmatch(text, pattern), 1
  local last = #(text .. "") + 1
  return function()
    if first <= last then first = rehearse(text, pattern, first, 1, false) or first end
    return passed_on("gmatch", raw_pcall(raw_next))
  end
end
string.gfind = string.gfind and string.gmatch
function string.gsub(text, pattern, replacement, most)
  check_length(pattern)
  -- Empty captures take time and no memory. More of them would not end within the time limit.
  local allowed = type(replacement) == "string" and #replacement > 64 and 2 ^ 32 / #replacement
  if allowed and (tonumber(most) or allowed) >= allowed then
    if rehearse(text, pattern, 1, allowed, true) then
      raise(refusal("the replacements exceed the limit of 4 GiB"), 2)
    end
  else
    rehearse(text, pattern, 1, most, true)
  end
  return raw_gsub(text, pattern, replacement, most)
end

-- The hook runs at each call of a comparator, which is too slow for short values.
local raw_sort, rawget = table.sort, rawget
local function is_less(a, b) return a < b end
function table.sort(list, comparator)
  if type(list) ~= "table" then return passed_on("sort", raw_pcall(raw_sort, list)) end
  for at = 1, comparator == nil and #list or 0 do
    local item = rawget(list, at)
    if type(item) == "string" and #item > 256 then return raw_sort(list, is_less) end
  end
  return raw_sort(list, comparator)
end
-- These shift each index from the position on, also those without a value.
for name, arguments in pairs { insert = 3, remove = 2 } do
  local raw = table[name]
  table[name] = function(...)
    local list, position = ...
    if select("#", ...) >= arguments and type(list) == "table" then
      -- Lua keeps the low 32 bits of a position.
      position = ((tonumber(position) or #list) + 2 ^ 31) % 2 ^ 32 - 2 ^ 31
      if (name == "insert" or position >= 1) and #list - position > 2 ^ 28 then
        raise(refusal("the position is too far from the end"), 2)
      end
    end
    return passed_on(name, raw_pcall(raw, ...))
  end
end

-- Lua 5.1 does not check the range for overflow.
local raw_unpack, abs = unpack, math.abs
function unpack(list, first, last)
  -- The arguments share a stack of 8,000 values with the results.
  if first == nil and last == nil and type(list) == "table" and #list < 2 ^ 30 then return raw_unpack(list) end
  first, last = (first or 1) + 0, (last or #list) + 0
  if type(first) ~= "number" or type(last) ~= "number" or not (abs(first) < 2 ^ 30 and abs(last) < 2 ^ 30) then
    raise("too many results to unpack", 2)
  end
  return raw_unpack(list, first, last)
end

local function caught(ok, ...)
  if ok then return true, ... end
  local problem = ...
  if must_stop(problem) then raise(problem, 0) end
  if type(problem) == "table" and type(problem.err) == "string" then return false, problem.err end
  -- An error of a library in Rust is not a string yet.
  return false, type(problem) == "userdata" and describe(problem) or problem
end
function pcall(...) return caught(raw_pcall(...)) end

local function handled(handler, ok, ...)
  if ok then return true, ... end
  return false, handler((...))
end
function xpcall(body, handler) return handled(handler, caught(raw_pcall(body))) end

function redis.call(...)
  local reply = invoke(...)
  if type(reply) == "table" and reply.err then raise(reply) end
  return reply
end
function redis.status_reply(text) return { ok = text } end
function redis.error_reply(text)
  text = text:gsub("^%-", "")
  return { err = text:find(" ", 1, true) and text or "ERR " .. text }
end
function redis.setresp(version)
  version = tonumber(version)
  if version ~= 2 and version ~= 3 then raise("RESP version must be 2 or 3.", 2) end
  set_resp3(version == 3)
end
function redis.log() end
function redis.set_repl() end
function redis.replicate_commands() return true end
redis.LOG_DEBUG, redis.LOG_VERBOSE, redis.LOG_NOTICE, redis.LOG_WARNING = 0, 1, 2, 3
redis.REPL_NONE, redis.REPL_AOF, redis.REPL_REPLICA, redis.REPL_SLAVE, redis.REPL_ALL = 0, 1, 2, 2, 3
redis.REDIS_VERSION, redis.REDIS_VERSION_NUM = "7.2.0", 0x070200

local function missing(_, name)
  raise("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
end
local function read_only() raise("Attempt to modify a readonly table", 2) end

-- Constructors copy several times as fast as loops, which grow each table in steps.
local function constructor(template, path)
  local fields = {}
  for name, value in pairs(template) do
    local source = path .. "." .. name
    if value ~= globals then
      fields[#fields + 1] = name .. "=" .. (type(value) == "table" and constructor(value, source) or source)
    end
  end
  return "{" .. table.concat(fields, ",") .. "}"
end
local copy = compile("local all = ... return " .. constructor(globals, "all"))

local first_byte = string.byte

-- `collector` takes the place of the functions that show or change the memory of the whole interpreter.
local function begin(...)
  local may_call, collector
  invoke, must_stop, rehearse, set_resp3, may_call, collector = ...
  local own = copy(globals)
  own._G, own.redis.pcall, own.redis.acl_check_cmd = own, invoke, may_call
  function own.loadstring(text, name)
    if #(text .. "") > 2 ^ 20 then raise(refusal("the code exceeds the limit of 1 MiB"), 2) end
    -- Lua does not verify bytecode.
    if type(text) == "string" and first_byte(text) == 27 then return nil, "bytecode cannot be loaded" end
    local chunk, problem = compile(text, name)
    if chunk then return set_globals(chunk, own) end
    if must_stop(problem) then raise(problem, 0) end
    return nil, problem
  end
  if collector then own.collectgarbage, own.gcinfo = collector, collector end
  return setmetatable(own, { __index = missing, __newindex = read_only }), { __index = own.string }
end
return begin, raw_pcall

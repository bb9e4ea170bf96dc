-- Turns a fresh interpreter into the sandbox of one script, and returns the function that runs the script.
local invoke, must_stop = ...
local raw_pcall, raise, type, globals = pcall, error, type, _G

-- These load code, reach the host, or run code where the hook that enforces the limits does not.
for _, name in ipairs { "dofile", "loadfile", "load", "loadstring", "print", "getfenv", "setfenv", "newproxy", "coroutine" } do
  globals[name] = nil
end
string.dump = nil

-- Lua 5.1 recurses once for each element of a pattern, and does not check unpack's range for overflow.
for _, name in ipairs { "find", "match", "gmatch", "gfind", "gsub" } do
  local raw = string[name]
  string[name] = raw and function(text, pattern, third, fourth)
    if type(pattern) == "string" and #pattern > 4096 and not (name == "find" and fourth) then
      raise("the pattern exceeds the limit of 4096 bytes", 2)
    end
    return raw(text, pattern, third, fourth)
  end
end
local raw_unpack, abs = unpack, math.abs
function unpack(list, first, last)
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
  return false, problem
end
function pcall(...) return caught(raw_pcall(...)) end

local function handled(handler, ok, ...)
  if ok then return true, ... end
  return false, handler((...))
end
function xpcall(body, handler) return handled(handler, caught(raw_pcall(body))) end

redis.pcall = invoke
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
  if version ~= 2 then raise("scripts can only use RESP2", 2) end
end
function redis.log() end
function redis.set_repl() end
function redis.replicate_commands() return true end
redis.LOG_DEBUG, redis.LOG_VERBOSE, redis.LOG_NOTICE, redis.LOG_WARNING = 0, 1, 2, 3
redis.REPL_NONE, redis.REPL_AOF, redis.REPL_REPLICA, redis.REPL_SLAVE, redis.REPL_ALL = 0, 1, 2, 2, 3
redis.REDIS_VERSION, redis.REDIS_VERSION_NUM = "7.2.0", 0x070200

setmetatable(globals, {
  __index = function(_, name) raise("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2) end,
  __newindex = function() raise("Attempt to modify a readonly table", 2) end,
})
return raw_pcall

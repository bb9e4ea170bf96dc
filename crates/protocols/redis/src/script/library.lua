-- Runs the code of a library, and then one of its functions. Without a name, it lists them instead.
local find, lower, pairs, raise, rawget, select, type = string.find, string.lower, pairs, error, rawget, select, type
local set_globals, set_metatable = setfenv, setmetatable
local OPTIONS = { function_name = "string", callback = "function", description = "string", flags = "table" }
local FLAGS = { "no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys" }

local function refuse(text) raise({ err = "ERR " .. text }) end

local function options_of(...)
  local options, callback = ...
  if select("#", ...) == 2 then options = { function_name = options, callback = callback } end
  if select("#", ...) > 2 or type(options) ~= "table" then refuse("wrong arguments to redis.register_function") end
  for name, value in pairs(options) do
    if not OPTIONS[name] then refuse("unknown argument given to redis.register_function") end
    if type(value) ~= OPTIONS[name] then
      refuse(name .. " argument given to redis.register_function must be a " .. OPTIONS[name])
    end
  end
  if not rawget(options, "function_name") then refuse("redis.register_function must get a function name argument") end
  if not rawget(options, "callback") then refuse("redis.register_function must get a callback argument") end
  if not find(options.function_name, "^[%w_]+$") then
    refuse("Library names can only contain letters, numbers, or underscores(_) and must be at least one character long")
  end
  return options
end

-- The name, the description and the flags.
local function describe(options)
  local description, given = { options.function_name, rawget(options, "description") or "" }, {}
  for _, flag in pairs(rawget(options, "flags") or {}) do given[type(flag) == "string" and lower(flag)] = true end
  for at = 1, #FLAGS do
    if given[FLAGS[at]] then description[#description + 1], given[FLAGS[at]] = FLAGS[at], nil end
  end
  for _ in pairs(given) do refuse("unknown flag given") end
  return description
end

local function read_only() raise("Attempt to modify a readonly table", 2) end

-- A view of the globals that refuses changes, as Redis does. They would not last until the next call.
local function guarded(globals)
  local views, locked = {}, set_metatable({}, { __newindex = read_only })
  local function view_of(table)
    local view = set_metatable({}, { __index = table, __newindex = read_only, __metatable = locked })
    views[view] = true
    return view
  end
  for name, value in pairs(globals) do
    if type(value) == "table" then globals[name] = view_of(value) end
  end
  function globals.setmetatable(table, ...)
    if views[table] then raise("Attempt to modify a readonly table", 2) end
    return set_metatable(table, ...)
  end
  return globals._G
end

return function(library, globals, name, keys, arguments)
  local redis = globals.redis
  set_globals(library, guarded(globals))
  local callbacks, listed, is_loading = {}, {}, true
  function redis.register_function(...)
    if not is_loading then refuse("redis.register_function can only be called on FUNCTION LOAD command") end
    local options = options_of(...)
    if callbacks[lower(options.function_name)] then refuse("Function already exists in the library") end
    callbacks[lower(options.function_name)], listed[#listed + 1] = options.callback, describe(options)
  end
  -- This code runs again for each call, so it must not use the data.
  local call, pcall = redis.call, redis.pcall
  redis.call, redis.pcall = nil, nil
  library()
  redis.call, redis.pcall, is_loading = call, pcall, false
  if name == "" then return listed end
  return (callbacks[lower(name)] or refuse("Function not found"))(keys, arguments)
end

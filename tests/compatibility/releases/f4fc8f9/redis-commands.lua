-- Printed by `fencepost guard redis`, with these options:
local PREFIX = 'shop:'
local ISSUER = nil
local CHECK_EVICTION = true

-- Runs commands if a fencing token is admitted, in one atomic step.
--
-- KEYS   the mark, {PREFIX + percent-encoded resource}:fencing, then each key that the commands use
-- ARGV   issuer, resource, token, ONCE sender number, then each command after the number of its words:
--        prod cart 131 ONCE 5f0c2e 1 2 INCR visits 3 SET state done
--
-- Returns the replies of the commands. Without commands, it only raises the mark. An equal token is admitted.
-- A refusal is an error that starts with FENCE. Only FENCECOMMAND has changed something: Redis has no rollback.
--
-- Most clients repeat a call whose reply is lost. A sender makes one call at a time, with rising numbers, so the mark
-- needs to record only its last call to recognize every copy. Without ONCE and its two words, each copy runs.
local mark, issuer, resource, token = KEYS[1], ARGV[1], ARGV[2], ARGV[3]
local is_once, sender, call_number = ARGV[4] == 'ONCE', ARGV[5], ARGV[6]

local TOKEN_MAX = '9223372036854775807'
-- Lua passes fewer than 8,000 arguments to a function.
local WORDS_MAX = 7000
-- A record stays until the next holder calls, so it must not keep a copy of large values.
local RECORDED_REPLY_BYTES_MAX = 1000
-- Other commands without keys need no fence, or can remove marks, as FLUSHDB does.
local ALLOWED_WITHOUT_KEYS = {PUBLISH = true, SPUBLISH = true, TIME = true}

-- Lua's numbers round above 2^53, and its comparison of strings depends on the locale.
local function is_below(a, b)
    if #a ~= #b then return #a < #b end
    for i = 1, #a do
        if a:byte(i) ~= b:byte(i) then return a:byte(i) < b:byte(i) end
    end
    return false
end

local function is_token(text)
    return text and text:find('^[1-9]%d*$') and not is_below(TOKEN_MAX, text)
end

local function percent_encode(text)
    return (text:gsub('[^A-Za-z0-9._~-]', function(byte) return ('%%%02X'):format(byte:byte()) end))
end

-- Makes any input fit for an error message.
local function shown(text)
    return (text:sub(1, 100):gsub('[^ -~]', percent_encode))
end

-- Each of the following checks returns an error message, or nothing.

local function check_name(field, text, limit)
    if text and #text <= 4 * limit and not (text:find('[%z\1-\31\127]') or text:find('^ ') or text:find(' $')) then
        local _, characters = text:gsub('[^\128-\191]', '')
        if characters >= 1 and characters <= limit then return end
    end
    return ('FENCEARGS the %s needs 1 to %d characters, without control characters or blanks at its ends'):format(field, limit)
end

local function check_token()
    if not is_token(token) then return 'FENCEARGS the token must be the digits of a number from 1 to ' .. TOKEN_MAX end
end

local function check_once()
    if not is_once then return end
    if not is_token(call_number) then return 'FENCEARGS ONCE needs a sender, and a number from 1 to ' .. TOKEN_MAX end
    return check_name('sender', sender, 80)
end

local is_declared = {}

-- Languages percent-encode differently. A second spelling of the key would be a second mark.
local function check_keys()
    local expected = '{' .. PREFIX .. percent_encode(resource) .. '}:fencing'
    if mark ~= expected then return 'FENCEARGS the first key must be the mark of the resource, ' .. expected end
    for i = 2, #KEYS do
        if KEYS[i]:find('^{.+}:fencing$') then return 'FENCEARGS commands cannot use the mark ' .. shown(KEYS[i]) end
        is_declared[KEYS[i]] = true
    end
end

local function check_command(words)
    local name = words[1]:upper()
    if name:find('^EVAL') or name:find('^FCALL') or name == 'WATCH' then return 'a script cannot run it' end
    -- COMMAND GETKEYS misses the key of a repeated STORE or STOREDIST.
    for i = 2, #words do
        if words[i] == mark and words[i - 1]:upper():find('^STORE') then return 'it would replace the mark' end
    end
    -- This also fails for an unknown command, and for too few arguments.
    local keys = ALLOWED_WITHOUT_KEYS[name] and {} or redis.pcall('COMMAND', 'GETKEYS', unpack(words))
    if keys.err then return 'COMMAND GETKEYS failed: ' .. keys.err end
    -- A single server would accept an undeclared key, and the program would fail later in a cluster.
    for _, key in ipairs(keys) do
        if not is_declared[key] then return 'its key ' .. shown(key) .. ' is not among the keys after the mark' end
    end
    -- Redis 6 lacks this function.
    if redis.acl_check_cmd and not redis.acl_check_cmd(unpack(words)) then return 'the ACL of this user forbids it' end
end

local commands = {}

local function parse_commands()
    local at = is_once and 7 or 4
    while at <= #ARGV do
        local number, count = #commands + 1, tonumber(ARGV[at]:match('^[1-9]%d*$') or 0)
        if count == 0 or count > WORDS_MAX or at + count > #ARGV then
            return ('FENCEARGS command %d must start with the number of its words, from 1 to %d; found "%s" and %d words')
                :format(number, WORDS_MAX, shown(ARGV[at]), #ARGV - at)
        end
        local words = {unpack(ARGV, at + 1, at + count)}
        local problem = check_command(words)
        if problem then return ('FENCEARGS command %d (%s): %s'):format(number, shown(words[1]), problem) end
        commands[number] = words
        at = at + count + 1
    end
end

local function check_issuer(expected)
    if expected and issuer ~= expected then
        return ('FENCEFOREIGN %s is fenced by issuer %s, not by %s'):format(resource, expected, issuer)
    end
end

-- A missing mark admits any token, so it must not be missing because the server has evicted it.
local function check_eviction()
    if not CHECK_EVICTION then return end
    local info = redis.pcall('INFO', 'memory')
    local policy = type(info) == 'string' and info:match('maxmemory_policy:(%S+)')
    if not policy then
        return 'FENCEEVICT cannot read maxmemory-policy: allow INFO, or print this script with --no-eviction-check'
    end
    if policy:find('^allkeys') then
        return 'FENCEEVICT maxmemory-policy is ' .. policy .. ', which evicts marks: end all old holders, then use noeviction or volatile-*'
    end
end

local function check_mark()
    local kind = redis.call('TYPE', mark).ok
    if kind == 'none' then return check_eviction() end
    if kind ~= 'hash' then return 'FENCETYPE ' .. mark .. ' is a ' .. kind .. ' and should be a hash' end
    local marked_issuer, marked_token = unpack(redis.call('HMGET', mark, 'issuer', 'token'))
    if not marked_issuer or not is_token(marked_token) then
        return 'FENCEMARK ' .. mark .. ' is no mark: it needs the fields issuer and token'
    end
    if issuer == marked_issuer and is_below(token, marked_token) then
        return ('FENCESTALE token %s is stale for %s: %s is required'):format(token, resource, marked_token)
    end
    return check_issuer(marked_issuer)
end

local refusal = check_name('issuer', issuer, 80) or check_name('resource', resource, 160) or check_token()
    or check_once() or check_keys() or parse_commands() or check_issuer(ISSUER) or check_mark()
if refusal then return redis.error_reply(refusal) end

local is_new_token = redis.call('HMGET', mark, 'token')[1] ~= token
-- Also for an equal token: a server that is out of memory refuses only a script's first write, and WAIT needs a write.
redis.call('HSET', mark, 'issuer', issuer, 'token', token)
-- A mark that expires would admit old tokens.
redis.call('PERSIST', mark)

local function run_commands()
    local replies = {}
    for number, words in ipairs(commands) do
        local reply = redis.pcall(unpack(words))
        if type(reply) == 'table' and reply.err then
            local message = 'FENCECOMMAND command %d (%s) failed, and those before it have taken effect: %s'
            return redis.error_reply(message:format(number, shown(words[1]), reply.err))
        end
        replies[number] = reply
    end
    return replies
end

local function has_read_only_flag(name)
    local info = redis.pcall('COMMAND', 'INFO', name)[1]
    for _, flag in ipairs(info and info[3] or {}) do
        if flag.ok == 'readonly' then return true end
    end
    return false
end

local function is_read_only(words)
    -- These commands lack the flag, but write only if a word after the key matches one of the patterns.
    -- For Redis, an option ends with its word or at a zero byte, which is what %f[%z] matches.
    local writing_options = {
        TIME = {}, GETEX = {'.'}, BITFIELD = {'^SET', '^INCRBY'},
        SORT = {'^STORE%f[%z]'}, GEORADIUS = {'^STORE'}, GEORADIUSBYMEMBER = {'^STORE%f[%z]', '^STOREDIST'},
    }
    local patterns = writing_options[words[1]:upper()]
    if not patterns then
        -- Since Redis 7, each subcommand has its own flags, under a name such as XINFO|STREAM.
        return has_read_only_flag(words[1]) or words[2] and has_read_only_flag(words[1] .. '|' .. words[2])
    end
    for i = 3, #words do
        for _, pattern in ipairs(patterns) do
            if words[i]:upper():find(pattern) then return false end
        end
    end
    return true
end

local function are_commands_read_only()
    for _, words in ipairs(commands) do
        if not is_read_only(words) then return false end
    end
    return true
end

-- The calls of lower tokens are stale now. If an ACL forbids these two commands, their records only take up memory.
for _, field in ipairs(is_new_token and redis.pcall('HKEYS', mark) or {}) do
    if field:find('^call:') then redis.pcall('HDEL', mark, field) end
end

if not is_once then return run_commands() end

local field, digest = 'call:' .. token .. ':' .. sender, redis.sha1hex(cmsgpack.pack(ARGV))
local record = redis.call('HMGET', mark, field)[1]
if record then
    local last_number, last_digest, result = cmsgpack.unpack(record)
    if digest == last_digest then
        return result or are_commands_read_only() and run_commands()
            or redis.error_reply('FENCEREPEAT this call has run, but its replies were too large to keep')
    elseif not is_below(last_number, call_number) then
        local message = 'FENCEARGS the sender %s has made call %s, so another call needs a higher number than %s'
        return redis.error_reply(message:format(shown(sender), last_number, call_number))
    end
end
local result = run_commands()
local packed = cmsgpack.pack(result)
redis.call('HSET', mark, field, cmsgpack.pack(call_number, digest) .. (#packed <= RECORDED_REPLY_BYTES_MAX and packed or ''))
return result

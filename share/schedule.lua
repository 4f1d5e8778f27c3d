-- Recurring messages: their stored form, the calendar and publishing. Every client sends this script unchanged.
-- docs/internals/schedules.md describes its arguments and replies.
local store, topic, operation, name = KEYS[1], KEYS[2], ARGV[1], ARGV[2]
local FORMAT, SCHEDULES_MAX, BYTES_MAX, HEADERS_MAX = 1, 1000, 256 * 1024, 62
local RELEASES_MAX, LAST_CALL_MS = 8, 3000
local MINUTE, HOUR, DAY = 60000, 3600000, 86400000
local floor, max = math.floor, math.max
local time = redis.call('TIME')
local now = time[1] * 1000 + floor(time[2] / 1000)

-- The calendar. All times are in milliseconds since 1970. A local time is a Unix time plus the zone's offset.

local MACROS = {
  ['@hourly'] = '0 * * * *', ['@daily'] = '0 0 * * *', ['@midnight'] = '0 0 * * *', ['@weekly'] = '0 0 * * 0',
  ['@monthly'] = '0 0 1 * *', ['@yearly'] = '0 0 1 1 *', ['@annually'] = '0 0 1 1 *',
}
local FIELDS = {
  {name = 'minute', low = 0, high = 59},
  {name = 'hour', low = 0, high = 23},
  {name = 'day', low = 1, high = 31},
  {name = 'month', low = 1, high = 12, names = 'jan feb mar apr may jun jul aug sep oct nov dec'},
  {name = 'weekday', low = 0, high = 7, names = 'sun mon tue wed thu fri sat'},
}
local MONTH_DAYS = {31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31}

local function parse_value(text, field)
  local at = field.names and text:match('^%a%a%a$') and field.names:find(text, 1, true)
  local value = at and field.low + (at - 1) / 4 or text:match('^%d+$') and tonumber(text)
  return value and value >= field.low and value <= field.high and value
end

-- Returns the set of values in a list such as "1,10-20/5", or nil if it is invalid.
local function parse_field(text, field)
  local set = {starred = text:sub(1, 1) == '*'}
  for item in (text .. ','):gmatch('(.-),') do
    local range, step = item:match('^(.*)/(%d+)$')
    range = range or item
    local first, last = field.low, field.high
    if range ~= '*' then
      local from, to = range:match('^(.*)%-(.*)$')
      first = parse_value(from or range, field)
      last = step and not to and field.high or parse_value(to or range, field)
      if field.name == 'weekday' and last == 0 and first ~= 0 then last = 7 end
    end
    step = tonumber(step or 1)
    if not first or not last or first > last or step < 1 or step > field.high + 1 then return nil end
    for value = first, last, step do set[value] = true end
  end
  return set
end

-- Returns a rule, or nil and the reason.
local function parse_cron(text)
  local rule, parts = {}, {}
  for part in (MACROS[text:lower()] or text:lower()):gmatch('%S+') do parts[#parts + 1] = part end
  if #parts ~= #FIELDS then return nil, 'a cron rule has five fields: minute, hour, day, month and weekday' end
  for i, field in ipairs(FIELDS) do
    rule[field.name] = parse_field(parts[i], field)
    if not rule[field.name] then
      return nil, ('the %s of a cron rule takes *, or values from %d to %d as in 1,3-5 or */2'):format(
        field.name, field.low, field.high)
    end
  end
  rule.weekday[0] = rule.weekday[0] or rule.weekday[7]
  for hour = 0, 23 do rule.names_hours = rule.names_hours or not rule.hour[hour] end
  return rule
end

-- As in cron, either the day or the weekday suffices if neither begins with a star.
local function matches_day(rule, day, weekday)
  if rule.day.starred or rule.weekday.starred then return rule.day[day] and rule.weekday[weekday] end
  return rule.day[day] or rule.weekday[weekday]
end

local function first_match_in_month(rule, from, start, days)
  for day = max(1, floor((from - start) / DAY) + 1), days do
    local midnight = start + (day - 1) * DAY
    if matches_day(rule, day, (midnight / DAY + 4) % 7) then
      local first = max(0, math.ceil((from - midnight) / MINUTE))
      for hour = floor(first / 60), 23 do
        for minute = max(0, first - hour * 60), rule.hour[hour] and 59 or -1 do
          if rule.minute[minute] then return midnight + hour * HOUR + minute * MINUTE end
        end
      end
    end
  end
end

local function year_start(year)
  local before = year - 1
  return (before * 365 + floor(before / 4) - floor(before / 100) + floor(before / 400) - 719162) * DAY
end

-- Returns the first local time from `from` on that matches, or nil. A date and a weekday recur within 40 years.
local function first_match(rule, from)
  local first_year = 1970 + floor(from / (366 * DAY))
  for year = first_year, first_year + 42 do
    local start = year_start(year)
    local leap_days = (year_start(year + 1) - start) / DAY - 365
    for month = 1, 12 do
      local days = MONTH_DAYS[month] + (month == 2 and leap_days or 0)
      local match = rule.month[month] and first_match_in_month(rule, from, start, days)
      if match then return match end
      start = start + days * DAY
    end
  end
end

-- Returns the Unix time of the first occurrence after `after`, and its local time if the rule names hours.
-- In `offsets`, the zone's offsets alternate with the times at which they change.
local function next_occurrence(rule, offsets, after)
  if rule.every_ms then return (floor(after / rule.every_ms) + 1) * rule.every_ms end
  for i = 1, #offsets, 2 do
    local offset, start, finish = offsets[i], offsets[i - 1] or 0, offsets[i + 1] or math.huge
    if after < finish then
      -- Named hours continue where the previous offset ended, which includes skipped times and omits repeated ones.
      local from = start + (rule.names_hours and offsets[i - 2] or offset)
      local match = first_match(rule, after < start and from or max(from, after + 1 + offset))
      if match - offset < finish then return max(match - offset, start), rule.names_hours and match or nil end
    end
  end
end

-- Returns the latest occurrence after `after` and up to `limit`, by bisection, or nil if there is none.
local function latest_occurrence(rule, offsets, after, limit)
  local low, high = next_occurrence(rule, offsets, after) - 1, limit
  if low >= limit then return nil end
  if next_occurrence(rule, offsets, low + 1) > limit then high = low + 1 end
  while high - low > 1 do
    local middle = floor((low + high) / 2)
    if next_occurrence(rule, offsets, middle) <= limit then low = middle else high = middle end
  end
  return next_occurrence(rule, offsets, low)
end

-- The store. Its only entry has a field for each schedule, and a header under the empty name.

local entry = redis.call('XREVRANGE', store, '+', '-', 'COUNT', 1)[1]
local fields = entry and entry[2] or {'', cjson.encode({format = FORMAT, removed_ms = 0})}
local header = fields[1] == '' and cjson.decode(fields[2])
if not header or header.format ~= FORMAT then
  return {err = 'ERR the stored schedules have an unknown format: upgrade this client, or purge ' .. store}
end
local place = 3
while fields[place] and fields[place] ~= name do place = place + 2 end
local schedule = fields[place] and cjson.decode(fields[place + 1])

-- Returns false if the store does not exist.
local function save()
  return redis.call('XADD', store, 'NOMKSTREAM', 'MAXLEN', 1, '*', unpack(fields))
end

-- Releases. A release is the digest of a definition, and `s.releases.order` lists them from the oldest to the newest.

local function release_of(s)
  local definition = {s.every_ms, s.cron, s.tz, s.payload, s.priority, s.headers, s.skip_overlap or false}
  return redis.sha1hex(cjson.encode(definition)):sub(1, 12)
end

-- Returns the place of a release in the order, or 0 if it has none.
local function rank(s, release)
  for i, other in ipairs(s.releases.order) do
    if other == release then return i end
  end
  return 0
end

-- Returns true if `release` may replace the one in force. The older it is, the longer it waits after the last call.
local function may_take_over(s, release)
  local distance, last_call_ms = rank(s, release_of(s)) - rank(s, release), s.releases.last_call_ms
  return distance <= 0 or last_call_ms and now >= last_call_ms + distance * LAST_CALL_MS
end

-- Records that a process runs `release`, and will call again within `interval_ms`. Returns true if `s` has changed.
local function attend(s, release, is_in_force, interval_ms)
  local r = s.releases
  if rank(s, release) == 0 then
    table.insert(r.order, 1, release)
  elseif is_in_force then
    if not r.asked_ms and (#r.order == 1 or interval_ms <= (r.interval_ms or 0)) then return false end
    r.asked_ms, r.last_call_ms, r.interval_ms = nil, nil, max(interval_ms, r.interval_ms or 0)
  elseif not r.asked_ms or (r.last_call_ms or r.asked_ms) > now + MINUTE then
    r.asked_ms, r.last_call_ms = now, nil
  elseif not r.last_call_ms and now >= r.asked_ms + (r.interval_ms or interval_ms) then
    r.last_call_ms = now
  else
    return false
  end
  return true
end

-- Returns the size of stored text without what a change of release adds, so that the limit never prevents one.
local function counted_bytes(text)
  return #text:gsub(',"releases":%b{}', ''):gsub('"releases":%b{},', ''):gsub(',"outgoing":%b{}', '')
    :gsub('"outgoing":%b{},', '')
end

local operations = {}

local function check_definition(every_ms, cron, priority, headers)
  if #name < 1 or #name > 128 or #cron > 512 then return 'a name has 1 to 128 bytes, and a cron rule at most 512' end
  if not priority:match('^[0-3]$') or #headers % 2 ~= 0 or #headers > 2 * HEADERS_MAX then
    return 'a schedule has a priority from 0 to 3, and at most ' .. HEADERS_MAX .. ' headers'
  end
  for i = 1, #headers, 2 do
    if headers[i] == 'schedule' or headers[i] == 'scheduled_ms' then return headers[i] .. ' is a reserved header' end
  end
  if every_ms ~= 0 then
    local valid = cron == '' and every_ms and every_ms % 1 == 0 and every_ms >= 100 and every_ms <= 366 * DAY
    return not valid and 'a schedule has either a cron rule or an interval from 100 ms to 366 days'
  end
  local rule, reason = parse_cron(cron)
  return reason or not first_match(rule, now) and 'the cron rule matches no date'
end

-- Puts a definition into force. The outgoing rule is kept until advance() has the offsets to tell what it left due.
local function replace(s, new, since_ms)
  if s.every_ms ~= new.every_ms or s.cron ~= new.cron or s.tz ~= new.tz then
    s.outgoing = s.outgoing or s.tz and {every_ms = s.every_ms, cron = s.cron, tz = s.tz, after_ms = s.after_ms,
      next_ms = s.next_ms, until_ms = now}
    s.after_ms, s.next_ms, s.local_ms = max(s.after_ms, since_ms), nil, s.tz == new.tz and s.local_ms or nil
  end
  for member, value in pairs(new) do s[member] = value end
  s.skip_overlap, s.last_id, s.releases = new.skip_overlap, new.skip_overlap and s.last_id, {order = s.releases.order}
end

local function define(skip_overlap, every_ms, cron, tz, payload, priority, ...)
  every_ms = tonumber(every_ms)
  local reason = check_definition(every_ms, cron, priority, {...})
  if reason then return {err = 'ERR invalid schedule: ' .. reason} end
  if redis.acl_check_cmd and not redis.acl_check_cmd('QUEUE.PUBLISH', topic, '') then
    return {err = "NOPERM this user has no permissions to run the 'queue.publish' command on this topic"}
  end
  -- A schedule may be created again at a node whose clock is slightly behind its last occurrence.
  local s = schedule or {after_ms = header.removed_ms < now + MINUTE and header.removed_ms or 0}
  local new = {every_ms = every_ms, cron = cron, tz = tz, payload = payload, priority = tonumber(priority),
    headers = {...}, skip_overlap = skip_overlap}
  local release, current = release_of(new), schedule and release_of(s)
  s.releases = s.releases or {order = {current}}
  local order = s.releases.order
  if rank(s, release) == 0 then order[#order + 1] = release end
  if release ~= current and (not schedule or may_take_over(s, release)) then
    -- The rule counts from the time since which it should have applied. For a release that was displaced, that is past.
    local is_fallback = rank(s, release) < rank(s, current)
    replace(s, new, is_fallback and s.releases.asked_ms or operation == 'resume' and s.after_ms or now)
    while #order > RELEASES_MAX and order[1] ~= release do table.remove(order, 1) end
  end
  local old_text = fields[place + 1] or ''
  fields[place], fields[place + 1] = name, cjson.encode(s)
  local all = table.concat(fields)
  if #fields / 2 - 1 > SCHEDULES_MAX or #all > BYTES_MAX and
      counted_bytes(fields[place + 1]) > counted_bytes(old_text) and counted_bytes(all) > BYTES_MAX then
    return {err = ('LIMIT a topic has at most %d schedules, of %d bytes in total'):format(SCHEDULES_MAX, BYTES_MAX)}
  end
  return save() and release or {err = 'NOTOPIC the topic that stores the schedules is missing, or unusable ' ..
    'because STREAMS_WITH=cache separates streams from the queue nodes'}
end

function operations.define(...) return define(nil, ...) end
function operations.define_without_overlap(...) return define(true, ...) end

-- Repeats a definition, unless the schedule has been removed meanwhile.
function operations.resume(definer, ...) return schedule and operations[definer](...) or 0 end

local function publish(schedule_name, s)
  local command = {'QUEUE.PUBLISH', topic, s.payload}
  local function add(...)
    for _, argument in ipairs({...}) do command[#command + 1] = argument end
  end
  add('HEADER', 'schedule', schedule_name, 'HEADER', 'scheduled_ms', s.last_ms)
  for i = 1, #s.headers, 2 do add('HEADER', s.headers[i], s.headers[i + 1]) end
  if s.priority > 0 then add('PRIORITY', s.priority) end
  return redis.pcall(unpack(command))
end

local OVER = {finished = true, dead = true, unknown = true, succeeded = true, cancelled = true, purged = true, skipped = true,
              expired = true, discarded = true, outcome_expired = true}
local rules, has_changes, due = {}, false, {}

local function update(at, text)
  fields[at + 1], has_changes = text, true
end

local function rule_of(s)
  if s.every_ms > 0 then return {every_ms = s.every_ms} end
  rules[s.cron] = rules[s.cron] or parse_cron(s.cron)
  return rules[s.cron]
end

-- Returns the occurrence that the outgoing rule left due, if any. In another zone, only its first one is known.
local function left_due(s, offsets)
  local old, due_ms, local_ms = s.outgoing, nil, nil
  if old.every_ms > 0 or old.tz == s.tz then
    due_ms, local_ms = latest_occurrence(rule_of(old), offsets, old.after_ms, old.until_ms)
  elseif old.next_ms and old.next_ms <= old.until_ms then
    due_ms = old.next_ms
  end
  if due_ms and due_ms > (s.last_ms or 0) then return due_ms, local_ms end
end

-- Advances the schedule whose name is fields[at] to the present, adds it to `due` if it has a message to publish, and
-- returns its reply. `state` is what QUEUE.STATE has told the client about the message `id`.
local function advance(at, tz, zone_ms, offsets, id, state, release, interval_ms)
  if not at then return {'status', 'removed'} end
  local s = cjson.decode(fields[at + 1])
  local is_waiting, count = release ~= release_of(s), #fields / 2 - 1
  s.releases = s.releases or {order = {}}
  if attend(s, release, not is_waiting, tonumber(interval_ms)) then update(at, cjson.encode(s)) end
  if is_waiting and may_take_over(s, release) then return {'status', 'resume', 'now_ms', now, 'schedules', count} end
  if tz ~= s.tz or math.abs(now - zone_ms) > DAY then
    return {'status', 'zone', 'tz', s.tz, 'now_ms', now, 'schedules', count}
  end
  offsets = cjson.decode(offsets)
  local rule = rule_of(s)
  if s.owed_ms then
    local is_owed = s.owed_ms > (s.last_ms or 0) and next_occurrence(rule, offsets, s.owed_ms - 1) == s.owed_ms
    if is_owed then s.after_ms = math.min(s.after_ms, s.owed_ms - 1) end
    s.owed_ms, s.next_ms = nil, nil
  end
  local reset_ms = s.after_ms > now + HOUR and s.after_ms - now
  if reset_ms then
    s.after_ms, s.local_ms, s.last_ms, s.skipped_ms, s.next_ms, s.outgoing = now, nil, nil, nil, nil, nil
  end
  local status, next_ms, due_ms, local_ms = 'waiting', next_occurrence(rule, offsets, s.after_ms), nil, nil
  if s.outgoing then
    due_ms, local_ms = left_due(s, offsets)
    s.outgoing, s.next_ms = nil, nil
  end
  if not due_ms and next_ms <= now then due_ms, local_ms = latest_occurrence(rule, offsets, s.after_ms, now) end
  if due_ms then
    if s.last_id and s.last_id ~= id then return {'status', 'check', 'id', s.last_id, 'now_ms', now} end
    -- A client with other time zone data may have published the same local time already.
    if not local_ms or local_ms > (s.local_ms or 0) then
      status = s.last_id and not OVER[state] and 'skipped' or 'published'
      s[status == 'skipped' and 'skipped_ms' or 'last_ms'], s.local_ms = due_ms, local_ms
      s.skips = status == 'skipped' and (s.skips or 0) + 1 or nil
    end
    s.after_ms, s.next_ms = max(s.after_ms, due_ms), nil
    next_ms = next_occurrence(rule, offsets, s.after_ms)
  end
  -- The client warns at the 3rd, 30th, 300th, ... skip in a row.
  local skips = status == 'skipped' and tostring(s.skips):match('^30*$') and s.skips or false
  local reply = {'status', status, 'id', false, 'now_ms', now, 'after_ms', due_ms or s.after_ms,
    'next_ms', max(next_ms, now + 1), 'reset_ms', reset_ms, 'schedules', count, 'skips', skips,
    'wake_ms', is_waiting and now + max(1000, floor(interval_ms / 5))}
  if status == 'published' then due[#due + 1] = {at = at, schedule = s, before = fields[at + 1], reply = reply} end
  if next_ms ~= s.next_ms then
    s.next_ms = next_ms
    update(at, cjson.encode(s))
  end
  return reply
end

-- Publishes the messages in `due`, and turns the reply of each that is refused into the error.
local function publish_due()
  -- A script that fails keeps its writes. Saving first therefore ensures that no failure repeats an occurrence.
  if has_changes then save() end
  has_changes = false
  for _, item in ipairs(due) do
    local s = item.schedule
    local id = publish(fields[item.at], s)
    if type(id) == 'table' then
      item.reply.err = id.err
      update(item.at, item.before)
    else
      item.reply[4], s.last_id = id, id
      if s.skip_overlap then update(item.at, cjson.encode(s)) end
    end
  end
  if has_changes then save() end
end

function operations.tick(...)
  local reply = advance(schedule and place, ...)
  publish_due()
  return reply
end

function operations.poll()
  local places, replies = {}, {}
  for at = 3, #fields, 2 do places[fields[at]] = at end
  for i = 3, #ARGV, 8 do replies[#replies + 1] = advance(places[ARGV[i]], unpack(ARGV, i + 1, i + 7)) end
  publish_due()
  local first = due[1] and due[1].reply
  return first and first.err and first.err:match('^NOTOPIC') and first or replies
end

function operations.remove()
  if not schedule then return 0 end
  if header.removed_ms > now + HOUR then header.removed_ms = 0 end
  if schedule.after_ms < now + MINUTE then header.removed_ms = max(header.removed_ms, schedule.after_ms) end
  fields[2] = cjson.encode(header)
  table.remove(fields, place)
  table.remove(fields, place)
  save()
  return 1
end

function operations.headers() return schedule and schedule.headers or {} end

function operations.list()
  local rows = {}
  for i = 3, #fields, 2 do
    local s = cjson.decode(fields[i + 1])
    rows[#rows + 1] = {map = {
      topic = topic, name = fields[i], every_ms = s.every_ms > 0 and s.every_ms, cron = s.cron ~= '' and s.cron,
      tz = s.tz, payload = s.payload, priority = s.priority, last_ms = s.last_ms or false, next_ms = s.next_ms or false,
      overdue_ms = max(0, now - (s.next_ms or now)), skip_overlap = s.skip_overlap and 1 or 0,
      skipped_ms = s.skipped_ms or false,
    }}
  end
  return rows
end

-- The arguments of a full poll would not fit Lua's stack.
if operation == 'poll' then return operations.poll() end
return operations[operation](unpack(ARGV, 3))

-- Reads a page of the collection KEYS[1], and returns the next cursor and the items, as a scan does.
-- It reads a few elements at a time, and ends the page before it exceeds a size. Redis evicts no key
-- while a script runs, so only the returned page counts against maxmemory.
local key, command, cursor, last = KEYS[1], ARGV[1], ARGV[2], ARGV[3]
local count, step = tonumber(ARGV[4]), tonumber(ARGV[5])
local pageBytesMax, stringBytesMax = tonumber(ARGV[6]), tonumber(ARGV[7])

-- read returns the next items, and the cursor after them, which is '0' at the end.
local function read()
  if command == 'XRANGE' then
    local entries = redis.call(command, key, cursor, last, 'COUNT', step)
    if #entries < step or entries[step][1] == last then
      return entries, '0'
    end
    return entries, '(' .. entries[step][1]
  end
  if command == 'HSCAN' or command == 'SSCAN' then
    local reply = redis.call(command, key, cursor, 'COUNT', step)
    return reply[2], reply[1]
  end
  local after = tonumber(cursor) + step
  local items
  if command == 'ZRANGE' then
    items = redis.call(command, key, cursor, after - 1, 'WITHSCORES')
  else
    items = redis.call(command, key, cursor, after - 1)
  end
  return items, #items < step and '0' or tostring(after)
end

-- measure returns the size of items in a reply, and the length of the longest string.
local function measure(items)
  local bytes, longest = 0, 0
  for _, item in ipairs(items) do
    local size, length = #item, #item
    if type(item) == 'table' then
      size, length = measure(item)
    end
    bytes, longest = bytes + size + 16, math.max(longest, length)
  end
  return bytes, longest
end

local page, pageBytes, readBytes = {}, 0, 0
while count > 0 do
  local items, after = read()
  local bytes, longest = measure(items)
  readBytes = readBytes + bytes
  if longest > stringBytesMax then
    page, cursor = {}, 'too large'
    break
  elseif pageBytes + bytes <= pageBytesMax or #page == 0 and step == 1 then
    for _, item in ipairs(items) do
      page[#page + 1] = item
    end
    cursor, pageBytes, count = after, pageBytes + bytes, count - step
    if cursor == '0' then
      break
    end
  elseif #page > 0 then
    break
  else
    step = math.ceil(step / 16)
  end
end
-- Some servers count Lua's garbage against maxmemory.
if readBytes > pageBytesMax then
  collectgarbage()
end
return {cursor, page}

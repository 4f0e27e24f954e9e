# Checks that redis-client, which Sidekiq 7 uses, loses no increment. At its default settings it can repeat one.
# See failover_test.go for the arguments and the protocol.
require "redis-client"

$stdout.sync = true
sentinels = ARGV[4].split(",").map { |address| "redis://#{address}" }
client = RedisClient.sentinel(name: "kahuna", sentinels: sentinels).new_client
last = 0
puts "kill"
until IO.select([$stdin], nil, nil, 0.1)
  began = Process.clock_gettime(Process::CLOCK_REALTIME, :millisecond)
  begin
    value = client.call("INCR", "redis-client")
    abort "an increment was lost: #{value} follows #{last}" if value <= last
    last = value
    puts "ok redis-client #{began}"
  rescue RedisClient::Error => e
    puts "error redis-client #{e.inspect}"
  end
end

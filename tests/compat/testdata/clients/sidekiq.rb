# Checks that Sidekiq runs immediate, scheduled and retried jobs. Usage: ruby sidekiq.rb HOST:PORT
require "sidekiq"
require "sidekiq/api"
require "sidekiq/cli"
require "sidekiq/launcher"
require "timeout"

Sidekiq.redis = { url: "redis://#{ARGV[0]}" }
Sidekiq.logger.level = :fatal
FINISHED = Thread::Queue.new
FAILED = Thread::Queue.new

class Export
  include Sidekiq::Worker
  sidekiq_options queue: "exports"
  sidekiq_retry_in { 3600 }

  def perform(name)
    if name == "flaky" && FAILED.empty?
      FAILED << name
      raise "the first attempt fails"
    end
    FINISHED << name
  end
end

names = (1..20).map(&:to_s)
names.each { |name| Export.perform_async(name) }
Export.perform_in(0.2, "scheduled")
Export.perform_async("flaky")
abort "the queue has the wrong length" if Sidekiq::Queue.new("exports").size < 21

Sidekiq.options.update(queues: %w[urgent exports], concurrency: 3, poll_interval_average: 0.1, timeout: 1, tag: "test")
launcher = Sidekiq::Launcher.new(Sidekiq.options)
launcher.run
finished = Timeout.timeout(90) do
  sleep 0.05 while Sidekiq::RetrySet.new.size.zero?
  Sidekiq::RetrySet.new.retry_all
  Array.new(22) { FINISHED.pop }
end
abort "finished: #{finished}" unless finished.sort == (names + %w[flaky scheduled]).sort
exit!(0)

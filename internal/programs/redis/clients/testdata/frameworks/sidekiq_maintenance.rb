# Runs the maintenance calls of Sidekiq on JOBS kept jobs. It uses the first of SERVERS.
require "sidekiq"
require "sidekiq/api"

Redis.silence_deprecations = true if defined?(Redis)
JOBS = Integer(ENV["JOBS"])
Sidekiq.configure_client { |config| config.redis = { url: "redis://#{ENV['SERVERS'].split(',').first}/3", network_timeout: 60 } }

def expect(what, got, want)
  raise "#{what}: got #{got.inspect}, want #{want.inspect}" unless got == want
end

def timed(name)
  began = Time.now
  yield
  puts "#{name} took #{((Time.now - began) * 1000).round} ms"
end

# Fills a sorted set, and returns it.
def keep(set)
  (0...JOBS).each_slice(1000) do |numbers|
    jobs = numbers.map { |n| [Time.now.to_f + 3600 + n, Sidekiq.dump_json(class: "MailJob", args: [n], queue: "default", jid: format("%024x", n), retry_count: 1)] }
    Sidekiq.redis { |redis| redis.call("ZADD", set.name, *jobs.flatten) }
  end
  set
end

queue = Sidekiq::Queue.new
retries = keep(Sidekiq::RetrySet.new)
timed("retry_all") { retries.retry_all }
expect("retried jobs", [retries.size, queue.size], [0, JOBS])

scheduled = keep(Sidekiq::ScheduledSet.new)
timed("add_to_queue") { scheduled.each(&:add_to_queue) while scheduled.size.positive? }
expect("promoted jobs", queue.size, 2 * JOBS)

timed("Queue#clear") { queue.clear }
dead = keep(Sidekiq::DeadSet.new)
timed("DeadSet#clear") { dead.clear }
expect("remaining jobs", [queue.size, dead.size], [0, 0])
puts "verified"

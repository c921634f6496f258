# Runs inside a Sidekiq server: immediate, scheduled and retried jobs, and the API of its dashboard.
require "sidekiq/api"
require "timeout"

Redis.silence_deprecations = true if defined?(Redis)
PROBLEMS = []
FINISHED = Queue.new

# Reports its name, after failing once if that is "flaky".
class ReportJob
  include Sidekiq::Worker
  sidekiq_retry_in { 3600 }

  def perform(name, _padding = nil)
    raise "first attempt" if name == "flaky" && Sidekiq.redis { |r| r.incr("attempts") } == 1

    FINISHED << name
  end
end

def expect(what, got, want)
  raise "#{what}: got #{got.inspect}, want #{want.inspect}" unless got == want
end

def check
  names = (1..50).map(&:to_s)
  Sidekiq::Client.push_bulk("class" => ReportJob, "args" => names.map { |name| [name] })
  ReportJob.perform_in(1, "scheduled", "x" * 10_000)
  ReportJob.perform_async("flaky")
  sleep 0.2 until Sidekiq::RetrySet.new.size == 1 && Sidekiq::ProcessSet.new.size == 1
  Sidekiq::RetrySet.new.retry_all
  expect("jobs", Array.new(52) { FINISHED.pop }.sort, (names + %w[flaky scheduled]).sort)

  ids = names.map { |name| ReportJob.perform_in(3600, name) }
  Sidekiq::ScheduledSet.new.find_job(ids[30]).kill
  stats = Sidekiq::Stats.new
  expect("statistics", [stats.enqueued, stats.scheduled_size, stats.retry_size, stats.dead_size], [0, 49, 0, 1])
  check_metrics if Sidekiq::VERSION.to_i >= 7
  expect("exceptions", PROBLEMS - ["first attempt"], [])
end

# The heartbeat stores the metrics, and the dashboard shows them.
def check_metrics
  require "sidekiq/metrics/query"
  metrics = -> { Sidekiq::Metrics::Query.new.for_job("ReportJob").job_results["ReportJob"] }
  sleep 0.5 until metrics.call.totals["p"] == 53
  expect("jobs in the histogram", metrics.call.hist.values.flatten.sum, 52)
end

Sidekiq.configure_server do |config|
  config.redis = { url: "redis://#{ENV['SERVERS'].split(',').first}/2", password: ENV["TOKEN"], network_timeout: 60 }
  (config.respond_to?(:options) ? config.options : config)[:poll_interval_average] = 1
  config.error_handlers << ->(error, _context, _config = nil) { PROBLEMS << error.message }
  config.on(:startup) do
    Thread.new do
      Timeout.timeout(150) { check }
      puts "verified"
    ensure
      Process.kill("TERM", Process.pid)
    end
  end
end

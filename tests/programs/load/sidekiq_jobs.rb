# The Sidekiq producer and worker of bench/jobs/jobs.sh. README.md describes the commands and variables.
#
# Usage: sidekiq_jobs.rb work | add COUNT
THREADS = 10
ENV['REDIS_URL'] = "redis://127.0.0.1:#{ENV.fetch('JOBS_PORT')}"
ENV['RAILS_MAX_THREADS'] = THREADS.to_s # Sidekiq takes its concurrency and the size of its connection pool from this.
exec('sidekiq', '--require', File.expand_path(__FILE__)) if ARGV[0] == 'work'

require 'sidekiq'

Sidekiq.logger.level = Logger::WARN
JOURNAL = File.open(ENV.fetch('JOBS_JOURNAL'), 'a')

class Job
  include Sidekiq::Job

  def perform(id)
    JOURNAL.syswrite("#{id} #{Time.now.to_f}\n")
  end
end

if ARGV[0] == 'add'
  Sidekiq.redis(&:ping)
  puts Time.now.to_f
  threads = Array.new(THREADS) do |first|
    Thread.new { first.step(Integer(ARGV[1]) - 1, THREADS) { |id| Job.perform_async(id) } }
  end
  threads.each(&:join)
end

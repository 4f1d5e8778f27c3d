# Runs jobs that store results, add jobs and are retried, in a database that fills up. README.md describes the output.
require 'sidekiq'
require 'sidekiq/api'
require 'sidekiq/fetch'

def report(line)
  $stdout.syswrite("#{line}\n")
end

class Job
  include Sidekiq::Worker
  sidekiq_retry_in { 3600 }
  SEEN = Hash.new(0)

  def perform(number, last_step)
    if number.zero?
      report 'holding'
      $stdin.read
    end
    raise 'the first attempt fails' if number % 3 == 1 && (SEEN[number] += 1) == 1
    return Job.perform_async(number, true) unless last_step

    Sidekiq.redis { |redis| redis.set("result:#{number}", 'x' * Integer(ENV.fetch('RESULT_BYTES'))) }
    report "finished #{number}"
  end
end

# The worker has one thread, so no job is running when it fetches the next. Retries are due once the queue is empty.
module ExitIfIdle
  def retrieve_work
    Sidekiq::RetrySet.new.retry_all if Sidekiq::Queue.new.size.zero?
    return super unless Sidekiq::Queue.new.size.zero?

    Sidekiq::DeadSet.new.each { |job| report "failed #{job.args[0]}" }
    report 'idle'
    exit!(0)
  end
end
Sidekiq::BasicFetch.prepend(ExitIfIdle)

Sidekiq.configure_server do |config|
  config.on(:startup) do
    Integer(ENV.fetch('JOBS')).times { |number| Job.perform_async(number, number % 3 != 2) } if ENV.fetch('ROUND') == 'first'
  end
end

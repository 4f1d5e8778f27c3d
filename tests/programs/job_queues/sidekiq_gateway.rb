# Sidekiq with its default options, which include REDIS_URL. Running this file starts the producer.
require 'sidekiq'

class Job
  include Sidekiq::Worker

  def perform(number)
    $stdout.syswrite("ran #{number}\n")
  end
end

$stdout.sync = true # The test reads the worker's log while it runs.

unless Sidekiq.server?
  (0..).each do |number|
    break if IO.select([$stdin], nil, nil, 0.01)

    Job.perform_async(number)
    $stdout.syswrite("added #{number}\n")
  end
end

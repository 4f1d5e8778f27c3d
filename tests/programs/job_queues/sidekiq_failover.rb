# Sidekiq with the settings for several nodes from docs/sentinel.md. Running this file starts the producer.
require 'sidekiq'

nodes = ENV.fetch('NODE_PORTS').split.map { |port| { host: '127.0.0.1', port: port.to_i } }
settings = { url: 'redis://mymaster', sentinels: nodes, role: :master }
Sidekiq.configure_server { |config| config.redis = settings }
Sidekiq.configure_client { |config| config.redis = settings }

class Job
  include Sidekiq::Worker

  def perform(number)
    $stdout.syswrite("ran #{number}\n")
  end
end

unless Sidekiq.server?
  (0..).each do |number|
    break if IO.select([$stdin], nil, nil, 0.01)

    Job.perform_async(number)
    $stdout.syswrite("added #{number}\n")
  rescue StandardError => e
    warn e.inspect
  end
end

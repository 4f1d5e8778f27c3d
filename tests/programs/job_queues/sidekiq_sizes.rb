# Runs one large action with Sidekiq: ruby sidekiq_sizes.rb ACTION SIZE. It starts its own worker.
require 'sidekiq'
require 'sidekiq/api'

Sidekiq.configure_server { |config| config.redis = { network_timeout: 600 } }
Sidekiq.configure_client { |config| config.redis = { network_timeout: 600 } }

class Endless
  include Sidekiq::Worker

  def perform(_argument)
    call('INCR', 'running')
    sleep
  end
end

def call(*command)
  Sidekiq.redis { |redis| redis.call(*command) }
end

# A worker that shuts down pushes all its running jobs back with one command.
def shutdown(bytes)
  text = 'x' * bytes
  ids = Array.new(25) { Endless.perform_async(text) }
  worker = spawn('sidekiq', '-r', "./#{__FILE__}", '--concurrency', '25', '--timeout', '1')
  # An unconfirmed pop would return to its list if the worker's node died.
  sleep 0.02 until call('GET', 'running') == '25' && call('INFO', 'stats') !~ /unconfirmed_pops:[1-9]/
  call('ECHO', 'prepared')
  Process.kill('TERM', worker)
  Process.wait(worker)
  jobs = Sidekiq::Queue.new.to_a
  raise "#{jobs.size} jobs are queued" unless jobs.map(&:jid).sort == ids.sort && jobs.all? { |job| job.args == [text] }
end

# "Add to queue" removes all jobs that are due at the same time, and puts the others back in one transaction.
def add_to_queue(count)
  due = Time.now.to_i + 86_400
  ids = (1..count).each_slice(1000).flat_map { |slice| Sidekiq::Client.push_bulk('class' => Endless, 'args' => slice.zip, 'at' => due) }
  chosen = Sidekiq::ScheduledSet.new.first
  call('ECHO', 'prepared')
  chosen.add_to_queue
  raise 'the job is not queued' unless Sidekiq::Queue.new.map(&:jid) == [chosen.jid]

  left = call('ZRANGE', 'schedule', 0, -1).map { |job| job[/"jid":"(\w+)"/, 1] }
  raise "#{left.size} jobs are scheduled" unless left.sort == (ids - [chosen.jid]).sort
end

unless Sidekiq.server?
  send(ARGV[0], Integer(ARGV[1]))
  puts 'done'
end

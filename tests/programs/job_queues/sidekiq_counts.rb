# Leaves Sidekiq jobs in every state, prints the library's own counts, and keeps running.
# The worker is `sidekiq -r ./sidekiq_counts.rb -c 2 -q default -q mail`.
require 'json'
require 'sidekiq'
require 'sidekiq/api'

class Job
  include Sidekiq::Worker
  sidekiq_retry_in { 3600 }

  def perform(action, _details = nil)
    action == 'fail' ? raise('planned') : sleep
  end
end

def wait_until
  sleep 0.02 until yield
end

unless Sidekiq.server?
  # An argument with a field "queue" must not be mistaken for the job's queue.
  3.times { Job.set(queue: 'mail', retry: 0).perform_async('fail', { 'queue' => 'other' }) }
  Job.set(retry: 0).perform_async('fail')
  2.times { Job.set(queue: 'mail').perform_async('fail') }
  wait_until { Sidekiq::DeadSet.new.size == 4 && Sidekiq::RetrySet.new.size == 2 }
  7.times { Job.set(queue: 'mail').perform_async('block') }
  4.times { Job.perform_in(3600, 'block') }
  running = -> { Sidekiq::Workers.new.map { |_, _, work| work.respond_to?(:queue) ? work.queue : work['queue'] } }
  wait_until { Sidekiq::Queue.new('mail').size == 5 && running.call == %w[mail mail] }
  counts = Sidekiq::Queue.all.to_h do |queue|
    of = ->(set) { set.new.count { |job| job.queue == queue.name } }
    [queue.name, { waiting: queue.size, active: running.call.count(queue.name), delayed: of[Sidekiq::ScheduledSet],
                   retrying: of[Sidekiq::RetrySet], failed: of[Sidekiq::DeadSet] }]
  end
  $stdout.syswrite("counts #{JSON.generate(counts)}\n")
  sleep
end

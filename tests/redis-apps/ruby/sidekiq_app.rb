# Sidekiq, which reads REDIS_URL by itself. The server loads this file for its jobs; run directly, it checks the server.
require "sidekiq"
require "sidekiq/api"

class Note
  include Sidekiq::Worker

  def perform(number)
    File.write("ran", "#{number}\n", mode: "a")
  end
end

class Flaky
  include Sidekiq::Worker
  sidekiq_retry_in { 1 }

  def perform
    File.write("attempts", "x", mode: "a")
    raise "planned" if File.size("attempts") < 2
  end
end

class Broken
  include Sidekiq::Worker
  sidekiq_options retry: 0

  def perform
    raise "planned"
  end
end

# Runs until the file `release` exists, so that a heartbeat reports it.
class Slow
  include Sidekiq::Worker

  def perform
    sleep 0.1 until File.exist?("release")
  end
end

# Sidekiq polls for scheduled jobs and retries only every few seconds, and first after up to 15.
def eventually(expected)
  deadline = Time.now + 60
  until (actual = yield) == expected
    raise "expected #{expected.inspect}, got #{actual.inspect}" if Time.now > deadline

    sleep 0.2
  end
end

def check_jobs(server)
  eventually([[server, 1]]) { Sidekiq::ProcessSet.new.map { |process| [process["pid"], process["busy"]] } }
  first_beat = Sidekiq::ProcessSet.new.first["beat"]
  eventually(["default"]) { Sidekiq::Workers.new.map { |_process, _thread, work| work["queue"] } }
  File.write("release", "")
  eventually((0..20).to_a) { File.readlines("ran").map(&:to_i).sort }
  eventually(2) { File.size?("attempts") }
  eventually(["Broken"]) { Sidekiq::DeadSet.new.map(&:klass) }
  # The counts of processed and failed jobs are written by the heartbeat.
  eventually([25, 2, 0, 0, 0]) do
    stats = Sidekiq::Stats.new
    [stats.processed, stats.failed, stats.enqueued, stats.scheduled_size, stats.retry_size]
  end
  eventually(true) { Sidekiq::ProcessSet.new.first["beat"] > first_beat }
end

if $PROGRAM_NAME == __FILE__
  $stdout.sync = true
  10.times { |number| Note.perform_async(number) }
  Sidekiq::Client.push_bulk("class" => Note, "args" => (10..19).map { |number| [number] })
  Note.perform_in(2, 20)
  [Flaky, Broken, Slow].each(&:perform_async)
  server = spawn("sidekiq", "--require", File.expand_path(__FILE__))
  check_jobs(server)
  # The signal travels through the server, and the next heartbeat delivers it.
  Sidekiq::ProcessSet.new.first.stop!
  eventually(true) { Process.wait2(server, Process::WNOHANG)&.last&.success? }
  eventually(0) { Sidekiq::ProcessSet.new.size }
  puts "passed: Sidekiq #{Sidekiq::VERSION}"
end

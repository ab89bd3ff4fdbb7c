# The program for ActiveRecord: see stacks.test.ts.
require "active_record"
require "json"
require ARGV.fetch(0)

class Account < ActiveRecord::Base; end

def outcome(lease)
  deposit(lease, 1)
  "written"
rescue StandardError => error
  stale?(error) ? "stale" : error.message.dump
end

ActiveRecord::Base.establish_connection(adapter: "postgresql", database: ENV.fetch("PGDATABASE"))
$stdout.sync = true
Account.connection.cache do
  $stdin.each_line do |line|
    result = outcome(JSON.parse(line))
    Account.connection.verify! # As Rails does before each request or job.
    Account.find(1) # Fills the cache before another holder writes.
    puts result
  end
end

-- The `wrk` script of replicated_writes.py. Its argument is a file with a path and a body on each line.
local requests = {}

function init(arguments)
  -- Without different seeds, the clients of all nodes would write to the same keys in the same order.
  math.randomseed(tonumber(wrk.port))
  for line in io.lines(arguments[1]) do
    local path, body = line:match("(%S+) (.*)")
    table.insert(requests, wrk.format("POST", path, nil, body))
  end
end

function request()
  return requests[math.random(#requests)]
end

function done(summary, latency)
  local errors = 0
  for _, count in pairs(summary.errors) do errors = errors + count end
  print(string.format(
    '{"writes": %d, "errors": %d, "seconds": %f, "p50_millis": %f, "p99_millis": %f}',
    summary.requests, errors, summary.duration / 1e6, latency:percentile(50) / 1e3, latency:percentile(99) / 1e3))
end

import Foundation

extension Sections {
    /// Runs `wrk` with 64 connections, alternating between the node and one nginx worker with a static
    /// response.
    @Sendable static func http() async throws -> [BenchResult] {
        let bench = try await BenchNode()
        defer { bench.remove() }
        let folder = URL(filePath: bench.directory).path
        let port = try BenchCluster.freePorts(1)[0]
        let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map { "\($0)_temp_path .;" }
        let settings = """
            daemon off; master_process off; pid nginx.pid; events {}
            http { access_log off; keepalive_requests 100000000; \(temporary.joined(separator: " "))
                server { listen 127.0.0.1:\(port); return 200 '{"output":1}'; } }
            """
        try Data(settings.utf8).write(to: URL(filePath: folder + "/nginx.conf"))
        try Data(#"wrk.method = "POST"; wrk.body = "1""#.utf8).write(to: URL(filePath: folder + "/post.lua"))
        let nginx = try Process.run(
            URL(filePath: "/usr/sbin/nginx"), arguments: ["-p", folder, "-e", "stderr", "-c", "nginx.conf"])
        defer { kill(nginx.processIdentifier, SIGKILL) }
        var rates: [[Double]] = [[], [], []]
        for _ in 0..<3 {
            for (index, action) in ["count", "increment", "fixed"].enumerated() {
                let target = action == "fixed" ? port : bench.node.port
                let url = "http://127.0.0.1:\(target)/actors/tally/h/actions/\(action)"
                rates[index].append(try wrk(url, script: folder + "/post.lua"))
            }
        }
        try await bench.stop()
        let baseline = rates[2].median
        return zip(rates, ["queries", "increments"]).flatMap { rates, kind in
            [
                BenchResult(
                    "HTTP \(kind), 64 connections, median", rates.median, "/s", beside: (baseline, "nginx")),
                BenchResult("  best of \(rates.count) rounds", rates.max() ?? 0, "/s"),
            ]
        }
    }

    private static func wrk(_ url: String, script: String) throws -> Double {
        let process = Process()
        let output = Pipe()
        process.executableURL = URL(filePath: "/usr/bin/wrk")
        process.arguments = ["-t1", "-c64", "-d2s", "-s", script, url]
        process.standardOutput = output
        try process.run()
        let text = String(decoding: output.fileHandleForReading.readDataToEndOfFile(), as: UTF8.self)
        let words = text.split(whereSeparator: \.isWhitespace)
        guard !text.contains("Non-2xx"),
            let rate = words.firstIndex(of: "Requests/sec:").flatMap({ Double(words[$0 + 1]) })
        else { throw BenchError("wrk says: \(text)") }
        return rate
    }
}

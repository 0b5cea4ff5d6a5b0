import Foundation

/// The process's cumulative processor time, grouped by thread role.
struct ThreadTimes: Codable {
    private var micros: [String: Double] = [:]

    /// Reads the current times. The resolution is 10 ms per thread.
    static func now() -> ThreadTimes {
        var times = ThreadTimes()
        let tasks = (try? FileManager.default.contentsOfDirectory(atPath: "/proc/self/task")) ?? []
        for task in tasks {
            guard let stat = try? String(contentsOfFile: "/proc/self/task/\(task)/stat", encoding: .utf8),
                let open = stat.firstIndex(of: "("), let close = stat.lastIndex(of: ")")
            else { continue }
            let name = String(stat[stat.index(after: open)..<close])
            let fields = stat[stat.index(after: close)...].split(separator: " ")
            guard fields.count > 12, let user = Double(fields[11]), let system = Double(fields[12]) else {
                continue
            }
            times.micros[part(name), default: 0] += (user + system) * 10_000
        }
        return times
    }

    private static func part(_ name: String) -> String {
        if name.contains("shard") { return "engine and encoding (shards)" }
        if name.contains("journal") { return "journal: SQLite and fsync" }
        if name.contains("apply") { return "tables: SQLite (apply)" }
        if name.contains("mesh") { return "replication, requests, TLS (mesh)" }
        return "clients and the rest"
    }

    static func + (a: ThreadTimes, b: ThreadTimes) -> ThreadTimes {
        var sum = a
        for (name, value) in b.micros { sum.micros[name, default: 0] += value }
        return sum
    }

    func since(_ earlier: ThreadTimes) -> ThreadTimes {
        var difference = ThreadTimes()
        for (name, value) in micros { difference.micros[name] = value - (earlier.micros[name] ?? 0) }
        return difference
    }

    var shares: [(String, Double)] { micros.sorted { $0.key < $1.key }.map { ($0.key, $0.value) } }

    /// The time for each step, in total and for each group of threads.
    func metrics(steps: Double) -> [BenchResult] {
        let total = micros.values.reduce(0, +) / steps
        return [BenchResult("  CPU a step, all threads", total, "us")]
            + shares.map { BenchResult("  CPU a step, \($0)", $1 / steps, "us") }
    }
}

/// The processor time of all threads of this process, with the precision of the kernel's clock.
enum ProcessorTime {
    static var seconds: Double {
        var time = timespec()
        clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &time)
        return Double(time.tv_sec) + Double(time.tv_nsec) / 1e9
    }
}

/// Memory of this process.
enum ResidentMemory {
    static var megabytes: Double { megabytes("VmRSS:") }
    static var peakMegabytes: Double { megabytes("VmHWM:") }

    private static func megabytes(_ field: String) -> Double {
        let status = (try? String(contentsOfFile: "/proc/self/status", encoding: .utf8)) ?? ""
        for line in status.split(separator: "\n") where line.hasPrefix(field) {
            return (line.split(separator: " ").dropLast().last.flatMap { Double($0) } ?? 0) / 1_024
        }
        return .nan
    }
}

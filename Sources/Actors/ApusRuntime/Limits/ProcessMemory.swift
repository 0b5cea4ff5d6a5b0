import Foundation

/// Reads the memory usage and the memory limit of this process.
package struct ProcessMemory: Sendable {
    /// Returns the text of a file; nil if it is absent.
    package var readFile: @Sendable (_ path: String) -> String? = { path in
        // Read through a handle, because files in /proc and /sys do not report their true size.
        guard let file = FileHandle(forReadingAtPath: path) else { return nil }
        defer { try? file.close() }
        return (try? file.read(upToCount: 16_384)).map { String(decoding: $0, as: UTF8.self) }
    }

    package init() {}

    /// The lowest limit of the machine, the process's cgroup and that cgroup's ancestors, in bytes.
    package var limitBytes: Int {
        var paths = ["/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes"]
        for line in readFile("/proc/self/cgroup")?.split(separator: "\n") ?? [] {
            let fields = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
            guard fields.count == 3, fields[1].isEmpty || fields[1].split(separator: ",").contains("memory")
            else { continue }
            var directory = fields[1].isEmpty ? "/sys/fs/cgroup" : "/sys/fs/cgroup/memory"
            for name in fields[2].split(separator: "/") {
                directory += "/\(name)"
                paths.append(directory + (fields[1].isEmpty ? "/memory.max" : "/memory.limit_in_bytes"))
            }
        }
        // Also respect `memory.high` (systemd's `MemoryHigh`), above which the kernel throttles the process.
        paths += paths.filter { $0.hasSuffix(".max") }.map { String($0.dropLast(3)) + "high" }
        let limits = paths.compactMap { readFile($0).flatMap { Int($0.filter { !$0.isWhitespace }) } }
        return limits.reduce(Int(clamping: ProcessInfo.processInfo.physicalMemory), min)
    }

    /// The resident set size, excluding reclaimable file-backed pages. Nil on systems other than Linux.
    package var residentBytes: Int? {
        let pages = readFile("/proc/self/statm")?.split(separator: " ").prefix(3).compactMap { Int($0) } ?? []
        return pages.count == 3 ? (pages[1] - pages[2]) * Int(getpagesize()) : nil
    }
}

extension HostSettings {
    /// Sets `memoryBytesMax`, and lowers the limits on steps, actors and records that would not fit into it.
    /// Set `shards` first.
    package mutating func fit(memoryBytes: Int) {
        memoryBytesMax = memoryBytes
        // Budget a quarter of the memory each for running steps, waiting steps and in-memory actors.
        let share = memoryBytes / 4
        runningStepsMax = min(runningStepsMax, max(1, share / (32 << 10)))
        unpagedStepsMax = min(unpagedStepsMax, max(1, share / 512))
        liveActorsMax = min(liveActorsMax, max(1, share / (8 << 10) / shards))
        backlogBytesMax = min(backlogBytesMax, memoryBytes / 8)
    }
}

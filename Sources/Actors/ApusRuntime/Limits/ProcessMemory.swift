import Foundation

/// Reads the memory usage and the memory limit of this process.
package struct ProcessMemory: Sendable {
    /// The file layouts of cgroup versions 2 and 1.
    private enum Hierarchy {
        case unified, legacy

        /// Returns the files that limit a cgroup's memory. The root cgroup's path is empty.
        func limitFiles(of cgroup: String) -> [String] {
            switch self {
            // Above `memory.high` (systemd's `MemoryHigh`), the kernel throttles the process.
            case .unified: ["/sys/fs/cgroup\(cgroup)/memory.max", "/sys/fs/cgroup\(cgroup)/memory.high"]
            case .legacy: ["/sys/fs/cgroup/memory\(cgroup)/memory.limit_in_bytes"]
            }
        }
    }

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
        var paths = Hierarchy.unified.limitFiles(of: "") + Hierarchy.legacy.limitFiles(of: "")
        let memberships = readFile("/proc/self/cgroup") ?? ""
        paths += memberships.split(separator: "\n").flatMap(Self.limitFiles)
        // A file without a limit contains "max", which is not a number.
        let limits = paths.compactMap(readFile).compactMap { text in Int(text.filter { !$0.isWhitespace }) }
        return limits.reduce(Int(clamping: ProcessInfo.processInfo.physicalMemory), min)
    }

    /// Returns the limit files of a cgroup and its ancestors, except the root.
    /// - Parameter membership: A line of `/proc/self/cgroup`, in the form `ID:CONTROLLERS:PATH`.
    private static func limitFiles(membership: Substring) -> [String] {
        let fields = membership.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
        guard fields.count == 3 else { return [] }
        let controllers = fields[1].split(separator: ",")
        let path = fields[2]
        // Version 2 lists no controllers. Version 1 has a line for each, and only `memory` sets a limit.
        let hierarchy: Hierarchy = controllers.isEmpty ? .unified : .legacy
        guard hierarchy == .unified || controllers.contains("memory") else { return [] }

        var cgroup = ""
        var files: [String] = []
        for name in path.split(separator: "/") {
            cgroup += "/\(name)"
            files += hierarchy.limitFiles(of: cgroup)
        }
        return files
    }

    /// The resident set size, excluding reclaimable file-backed pages. Nil on systems other than Linux.
    package var residentBytes: Int? {
        guard let statistics = readFile("/proc/self/statm") else { return nil }
        let fields = statistics.split(separator: " ")
        guard fields.count >= 3, let residentPages = Int(fields[1]), let filePages = Int(fields[2]) else {
            return nil
        }
        return (residentPages - filePages) * Int(getpagesize())
    }
}

extension HostSettings {
    /// The most freed memory that the allocator may keep for reuse, however many cores the machine has.
    var retainedBytesMax: Int { (memoryBytesMax ?? .max) / 4 }

    /// Sets `memoryBytesMax`, and lowers the limits on steps, actors and records that would not fit into it.
    /// Set `shards` first.
    package mutating func fit(memoryBytes: Int) {
        memoryBytesMax = memoryBytes
        // Budget a quarter of the memory each for running steps, waiting steps and in-memory actors.
        let share = memoryBytes / 4
        let bytesPerRunningStep = 32 << 10
        let bytesPerWaitingStep = 512
        let bytesPerActor = 8 << 10
        runningStepsMax = min(runningStepsMax, max(1, share / bytesPerRunningStep))
        unpagedStepsMax = min(unpagedStepsMax, max(1, share / bytesPerWaitingStep))
        liveActorsMax = min(liveActorsMax, max(1, share / bytesPerActor / shards))
        // Records get half of the remaining quarter.
        backlogBytesMax = min(backlogBytesMax, share / 2)
    }
}

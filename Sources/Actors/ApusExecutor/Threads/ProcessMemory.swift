import Foundation

/// Reads the memory usage of this process, and the limits of its cgroup.
package struct ProcessMemory: Sendable {
    /// A cgroup controller, and the names of its limit files in cgroup versions 2 and 1.
    private struct Controller {
        // Above `memory.high` (systemd's `MemoryHigh`), the kernel throttles the process.
        static let memory: Controller = Controller(
            name: "memory", unifiedFiles: ["memory.max", "memory.high"], legacyFile: "memory.limit_in_bytes")
        static let tasks: Controller = Controller(
            name: "pids", unifiedFiles: ["pids.max"], legacyFile: "pids.max")

        let name: String
        let unifiedFiles: [String]
        let legacyFile: String
    }

    /// The file layouts of cgroup versions 2 and 1.
    private enum Hierarchy {
        case unified, legacy

        /// Returns the files that limit a cgroup. The root cgroup's path is empty.
        func limitFiles(of cgroup: String, _ controller: Controller) -> [String] {
            switch self {
            case .unified: controller.unifiedFiles.map { "/sys/fs/cgroup\(cgroup)/\($0)" }
            case .legacy: ["/sys/fs/cgroup/\(controller.name)\(cgroup)/\(controller.legacyFile)"]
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
        min(lowestLimit(of: .memory), Int(clamping: ProcessInfo.processInfo.physicalMemory))
    }

    /// The lowest limit on threads and processes of the process's cgroup and that cgroup's ancestors.
    var threadLimit: Int { lowestLimit(of: .tasks) }

    private func lowestLimit(of controller: Controller) -> Int {
        var paths = [Hierarchy.unified, .legacy].flatMap { $0.limitFiles(of: "", controller) }
        let memberships = readFile("/proc/self/cgroup") ?? ""
        paths += memberships.split(separator: "\n").flatMap { Self.limitFiles(membership: $0, controller) }
        // A file without a limit contains "max", which is not a number.
        let limits = paths.compactMap(readFile).compactMap { text in Int(text.filter { !$0.isWhitespace }) }
        return limits.min() ?? .max
    }

    /// Returns the limit files of a cgroup and its ancestors, except the root.
    /// - Parameter membership: A line of `/proc/self/cgroup`, in the form `ID:CONTROLLERS:PATH`.
    private static func limitFiles(membership: Substring, _ controller: Controller) -> [String] {
        let fields = membership.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
        guard fields.count == 3 else { return [] }
        let controllers = fields[1].split(separator: ",")
        let path = fields[2]
        // Version 2 lists no controllers. Version 1 has a line for each.
        let hierarchy: Hierarchy = controllers.isEmpty ? .unified : .legacy
        guard hierarchy == .unified || controllers.contains(controller.name[...]) else { return [] }

        var cgroup = ""
        var files: [String] = []
        for name in path.split(separator: "/") {
            cgroup += "/\(name)"
            files += hierarchy.limitFiles(of: cgroup, controller)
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

import CApusEcho
import Foundation

/// Whether a measurement begins with its data in the page cache.
enum CacheState: String { case cached, cold }

/// The files of a directory, on a disk with the latency of a network volume.
struct ModeledDisk {
    let directory: String

    /// Adds 1 ms to this process's uncached reads, and 2 ms to its syncs. Cached data needs no read model,
    /// whose own cost would lower the baseline.
    static func addLatency(for cache: CacheState) {
        disk_model_set_latency(cache == .cold ? 1_000 : 0, 2_000)
    }
    static func removeLatency() { disk_model_set_latency(0, 0) }
    static var delayedReadCount: Int { disk_model_read_count() }

    /// The bytes that this process has read from any disk.
    static var readBytes: Int {
        var usage = rusage()
        getrusage(RUSAGE_SELF.rawValue, &usage)
        return usage.ru_inblock * 512
    }

    private var files: [(path: String, bytes: Int)] {
        (FileManager.default.subpaths(atPath: directory) ?? []).compactMap { name in
            let path: String = directory + "/" + name
            var status = stat()
            guard stat(path, &status) == 0, status.st_mode & S_IFMT == S_IFREG else { return nil }
            return (path, Int(status.st_size))
        }
    }

    var bytes: Int { files.reduce(0) { $0 + $1.bytes } }

    /// Evicts or reads all files. No node in this process may have them open.
    func prepare(_ cache: CacheState) {
        sync()
        var buffer = [UInt8](repeating: 0, count: 1 << 20)
        for file in files {
            let descriptor: Int32 = open(file.path, O_RDONLY)
            defer { close(descriptor) }
            switch cache {
            case .cold: posix_fadvise(descriptor, 0, 0, POSIX_FADV_DONTNEED)
            case .cached: while read(descriptor, &buffer, buffer.count) > 0 {}
            }
        }
    }

    /// Returns the rate of uncached reads of 4 KiB from the state stores, with one thread for each request.
    func rawReadsPerSecond(concurrency: Int) async throws -> Double {
        prepare(.cold)
        Self.addLatency(for: .cold)
        defer { Self.removeLatency() }
        let stores = files.filter { $0.path.hasSuffix("state.db") }.shuffled()
        let before: Int = Self.delayedReadCount
        let began = ContinuousClock.now
        let threads = Countdown(concurrency)
        for first in 0..<concurrency {
            Thread.detachNewThread {
                var page = [UInt8](repeating: 0, count: 4_096)
                for index in stride(from: first, to: stores.count, by: concurrency) {
                    let descriptor: Int32 = open(stores[index].path, O_RDONLY)
                    for _ in 0..<32 {
                        let number: Int = .random(in: 0..<stores[index].bytes / page.count)
                        _ = pread(descriptor, &page, page.count, number * page.count)
                    }
                    close(descriptor)
                }
                threads.countOne()
            }
        }
        try await threads.wait()
        let count: Int = Self.delayedReadCount - before
        guard count > 0 else {
            throw BenchError("cannot evict \(directory) from the page cache; use a real disk")
        }
        return Double(count) / (ContinuousClock.now - began).inSeconds
    }

    /// Writes all cached changes, and returns the counters of the directory's block device.
    func deviceCounts() -> DeviceCounts {
        sync()
        var status = stat()
        stat(directory, &status)
        let major: UInt = (status.st_dev >> 8) & 0xFFF
        let minor: UInt = (status.st_dev & 0xFF) | ((status.st_dev >> 12) & 0xFFF00)
        let text: Data =
            FileHandle(forReadingAtPath: "/sys/dev/block/\(major):\(minor)/stat")?.availableData ?? Data()
        let fields: [Double] = String(decoding: text, as: UTF8.self).split(separator: " ").compactMap {
            Double($0)
        }
        guard fields.count > 6 else { return DeviceCounts() }
        return DeviceCounts(
            reads: fields[0], readBytes: fields[2] * 512, writes: fields[4], writtenBytes: fields[6] * 512)
    }
}

/// The operations of a block device, for all processes. They are NaN if a file system has no such device.
struct DeviceCounts {
    var reads: Double = .nan
    var readBytes: Double = .nan
    var writes: Double = .nan
    var writtenBytes: Double = .nan

    /// Returns the cost of each of `count` actions, and the rate at which they saturate a common volume.
    func results(since earlier: DeviceCounts, actions count: Int) -> [BenchResult] {
        func each(_ counter: KeyPath<DeviceCounts, Double>) -> Double {
            (self[keyPath: counter] - earlier[keyPath: counter]) / Double(count)
        }
        let operationLimit: Double = 3_000 / (each(\.reads) + each(\.writes))
        let throughputLimit: Double = 125e6 / (each(\.readBytes) + each(\.writtenBytes))
        return [
            BenchResult(
                "  device reads per action", each(\.reads), "", beside: (each(\.readBytes) / 1e3, "KB")),
            BenchResult(
                "  device writes per action", each(\.writes), "", beside: (each(\.writtenBytes) / 1e3, "KB")),
            BenchResult(
                "  computed limit of 3,000 IOPS and 125 MB/s", min(operationLimit, throughputLimit), "/s"),
        ]
    }
}

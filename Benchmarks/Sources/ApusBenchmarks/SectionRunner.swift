import Foundation

/// Runs sections one after another, prints their rows and durations, and continues after a failure.
enum SectionRunner {
    private struct Outcome: Codable {
        var figures: [BenchResult] = []
        var failure: String?
    }

    /// Runs the named sections, or all of them, and returns whether none failed.
    ///
    /// With more than one section, each runs in its own process, so that a crash, a hang or the memory of one
    /// does not affect the others. `BENCH_SECTION_SECONDS` limits the time of each process.
    static func run(_ wanted: [String]) async -> Bool {
        let known = Sections.all.map(\.0)
        if let unknown = wanted.first(where: { !known.contains($0) }) {
            Bench.log("\(unknown) is not a section; expected any of: \(known.joined(separator: " "))")
            return false
        }
        let names = known.filter { wanted.isEmpty || wanted.contains($0) }
        var figures = [BenchResult]()
        var failures = [String]()
        var total = 0.0
        print(Bench.heading)
        fflush(nil)
        for name in names {
            Bench.log("measuring \(name) …")
            let began = ContinuousClock.now
            let outcome = names.count == 1 ? await measure(name) : await measureInChild(name)
            let seconds = (ContinuousClock.now - began).inSeconds
            total += seconds
            for metric in outcome.figures { print(Bench.line(metric)) }
            print("[\(name): \(Int(seconds.rounded())) s\(outcome.failure.map { ", FAILED: \($0)" } ?? "")]")
            fflush(nil)
            figures += outcome.figures
            if outcome.failure != nil { failures.append(name) }
        }
        print("[total: \(Int(total.rounded())) s]")
        do {
            try FileManager.default.createDirectory(atPath: "results", withIntermediateDirectories: true)
            try encode(figures).write(to: URL(filePath: "results/bench.json"))
            print("written: results/bench.json")
        } catch {
            Bench.log("cannot write results/bench.json: \(error)")
            return false
        }
        if !failures.isEmpty { print("FAILED: \(failures.joined(separator: " "))") }
        return failures.isEmpty
    }

    static func runChild(_ arguments: [String]) async throws {
        guard arguments.count == 2 else { throw BenchError("expected section NAME FILE") }
        try encode(await measure(arguments[0])).write(to: URL(filePath: arguments[1]))
    }

    private static func measure(_ name: String) async -> Outcome {
        guard let section = Sections.all.first(where: { $0.0 == name })?.1 else {
            return Outcome(failure: "no such section")
        }
        do { return Outcome(figures: try await section()) } catch {
            return Outcome(figures: (error as? BenchError)?.measured ?? [], failure: "\(error)")
        }
    }

    /// The child works in a directory of its own, which is removed with any data that a failure leaves in it.
    private static func measureInChild(_ name: String) async -> Outcome {
        let directory = URL(filePath: BenchNode.freshDirectory()).absoluteURL
        defer { try? FileManager.default.removeItem(at: directory) }
        let process = Process()
        let file = directory.appending(path: "outcome.json")
        process.executableURL = URL(filePath: "/proc/self/exe").resolvingSymlinksInPath()
        process.arguments = ["section", name, file.path]
        process.currentDirectoryURL = directory
        process.standardInput = FileHandle.nullDevice
        defer { if process.isRunning { kill(process.processIdentifier, SIGKILL) } }
        do {
            try process.run()
            let isLong = ["cold", "growth", "queue-backlog"].contains(name)
            let seconds = Double(Bench.setting("BENCH_SECTION_SECONDS") ?? (isLong ? 1_800 : 600))
            try await waitUntil("the section", seconds: seconds, every: .milliseconds(200)) {
                !process.isRunning
            }
            guard process.terminationStatus == 0 else {
                let cause = process.terminationReason == .exit ? "status" : "signal"
                return Outcome(failure: "the process ended with \(cause) \(process.terminationStatus)")
            }
            let decoder = JSONDecoder()
            decoder.nonConformingFloatDecodingStrategy = .convertFromString(
                positiveInfinity: "inf", negativeInfinity: "-inf", nan: "nan")
            return try decoder.decode(Outcome.self, from: Data(contentsOf: file))
        } catch {
            return Outcome(failure: "\(error)")
        }
    }

    private static func encode(_ value: some Encodable) throws -> Data {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys]
        encoder.nonConformingFloatEncodingStrategy = .convertToString(
            positiveInfinity: "inf", negativeInfinity: "-inf", nan: "nan")
        return try encoder.encode(value)
    }
}

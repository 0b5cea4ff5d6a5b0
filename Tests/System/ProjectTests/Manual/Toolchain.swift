import Foundation

/// A temporary folder.
struct Folder {
    let url: URL

    init() throws {
        url = FileManager.default.temporaryDirectory.appendingPathComponent(
            "apus-readme-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: url, withIntermediateDirectories: true)
    }

    func remove() { try? FileManager.default.removeItem(at: url) }

    func write(_ text: String, to name: String) throws {
        try text.write(to: url.appendingPathComponent(name), atomically: true, encoding: .utf8)
    }

    /// Runs a toolchain program in this folder, and returns its exit status and combined output.
    func run(_ words: [String]) throws -> (status: Int32, output: String) {
        let log = url.appendingPathComponent("output.txt")
        try Data().write(to: log)
        let file = try FileHandle(forWritingTo: log)
        let process = Process()
        process.executableURL = URL(fileURLWithPath: "/usr/bin/env")
        process.arguments = words
        process.currentDirectoryURL = url
        // Redirect the toolchain's lock files here, so that they are deleted with the folder.
        process.environment = ProcessInfo.processInfo.environment.merging(["TMPDIR": url.path]) { $1 }
        process.standardOutput = file
        process.standardError = file
        try process.run()
        process.waitUntilExit()
        try file.close()
        return (process.terminationStatus, try String(contentsOf: log, encoding: .utf8))
    }
}

import Foundation
import TestSupport
import Testing

/// Tests the process behavior that scripts and other tests rely on.
@Suite("The mock-services program", .timeLimit(.minutes(1)))
struct OutsideWorldProgramTests {
    @Test("The program prints its address and exits cleanly", arguments: [SIGTERM, SIGINT])
    func programPrintsItsAddressAndExitsCleanly(signal: Int32) async throws {
        let (process, output) = try start("--listen", "127.0.0.1:0")
        defer { process.terminate() }
        var line = Data()
        while !line.contains(UInt8(ascii: "\n")) {
            let more = output.availableData
            try #require(!more.isEmpty, "it ended without announcing itself")
            line += more
        }
        let text = String(decoding: line, as: UTF8.self)
        #expect(text.hasPrefix("mock-services listening on 127.0.0.1:"))
        let port = try #require(Int(text.split(separator: ":").last?.dropLast() ?? ""))
        #expect(port > 0)
        kill(process.processIdentifier, signal)
        process.waitUntilExit()
        #expect(process.terminationReason == .exit)
        #expect(process.terminationStatus == 0)
    }

    @Test(
        "Rejects an invalid address",
        arguments: ["nonsense", "127.0.0.1", "127.0.0.1:99999", "127.0.0.1:-1", "256.0.0.1:0"])
    func rejectsAnInvalidAddress(listen: String) throws {
        let (process, output) = try start("--listen", listen)
        let said = output.readDataToEndOfFile()
        process.waitUntilExit()
        #expect(process.terminationStatus != 0)
        #expect(!String(decoding: said, as: UTF8.self).contains("listening"))
    }

    /// Starts the program that was built beside these tests.
    private func start(_ arguments: String...) throws -> (Process, FileHandle) {
        let bundle = Bundle.allBundles.first { $0.bundlePath.hasSuffix(".xctest") }?.bundlePath
        let tests = URL(fileURLWithPath: bundle ?? "/proc/self/exe").resolvingSymlinksInPath()
        let process = Process()
        process.executableURL = tests.deletingLastPathComponent().appendingPathComponent("mock-services")
        process.arguments = arguments
        let pipe = Pipe()
        process.standardOutput = pipe
        process.standardError = FileHandle.nullDevice
        process.standardInput = FileHandle.nullDevice
        try process.run()
        return (process, pipe.fileHandleForReading)
    }
}

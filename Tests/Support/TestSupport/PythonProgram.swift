import Foundation

/// A running program from `Tests/Interop`, in the environment that `Scripts/python-env` creates.
package final class PythonProgram: Sendable {
    /// Thrown when the program fails. The program's standard error appears in the test output.
    package struct Failure: Error, CustomStringConvertible {
        package let description: String
    }

    private let name: String
    private let process = Process()
    private let input = Pipe()
    private let output = Pipe()

    /// Returns the command line that runs a program of `Tests/Interop` from the project's root.
    package static func command(_ name: String, _ arguments: [String]) -> [String] {
        let root = URL(fileURLWithPath: #filePath).appendingPathComponent("../../../..").standardized
        let script = #"cd "$0" && python=$(Scripts/python-env) && exec "$python" -B "$@""#
        return ["/bin/sh", "-c", script, root.path, "Tests/Interop/\(name)"] + arguments
    }

    /// Starts a program, such as `model_clients.py`.
    package init(_ name: String, _ arguments: String...) throws {
        guard ProcessInfo.processInfo.environment["APUS_SYSTEM_TESTS"] == "1" else {
            throw Failure(description: "\(name) needs Python, so its test needs the trait .systemTier")
        }
        self.name = name
        let command = Self.command(name, arguments)
        process.executableURL = URL(fileURLWithPath: command[0])
        process.arguments = Array(command.dropFirst())
        process.standardInput = input
        process.standardOutput = output
        try process.run()
    }

    deinit {
        if process.isRunning { process.terminate() }
    }

    /// Returns the next line of the program's standard output.
    package func readLine() async throws -> String {
        let line: [UInt8]? = await runBlocking { [output] in
            var line: [UInt8] = []
            while let byte = try? output.fileHandleForReading.read(upToCount: 1)?.first {
                if byte == UInt8(ascii: "\n") { return line }
                line.append(byte)
            }
            return nil
        }
        guard let line else { throw Failure(description: "\(name) ended without printing a line") }
        return String(decoding: line, as: UTF8.self)
    }

    /// Closes the program's standard input, waits for it to exit, and returns the rest of its output.
    @discardableResult
    package func finish() async throws -> String {
        try input.fileHandleForWriting.close()
        let rest = await runBlocking { [output] in try? output.fileHandleForReading.readToEnd() }
        while process.isRunning { try await Task.sleep(for: .milliseconds(10)) }
        guard process.terminationStatus == 0 else {
            throw Failure(description: "\(name) exited with status \(process.terminationStatus)")
        }
        return String(decoding: rest ?? Data(), as: UTF8.self)
    }

    /// Runs blocking work outside the cooperative thread pool, which a server in the test may need.
    private func runBlocking<Value: Sendable>(_ work: @escaping @Sendable () -> Value) async -> Value {
        await withCheckedContinuation { continuation in
            Thread.detachNewThread { continuation.resume(returning: work()) }
        }
    }
}

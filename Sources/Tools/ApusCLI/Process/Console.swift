import ApusProtocol
import Foundation
import Synchronization

/// The only writer of standard output and standard error. It has no buffer, and checks every write (A402).
///
/// If standard output fails, the command ends at once. If standard error fails, the command finishes its
/// work, and then fails.
package enum Console {
    /// The exit code that shells report for a program that writes to a closed pipe.
    private static let closedPipeExitCode: Int32 = 128 + SIGPIPE
    private static let errorStreamFailed: Atomic<Bool> = Atomic(false)

    static var hasLostMessages: Bool { errorStreamFailed.load(ordering: .relaxed) }

    package static func print(_ lines: [String]) { print(lines.joined(separator: "\n")) }

    package static func print(_ text: String) { write(text + "\n") }

    static func print(json: [UInt8]) { print(String(decoding: json, as: UTF8.self)) }

    /// Prints a command's result, either as one JSON object or as text.
    static func print(_ report: some Encodable, asJSON: Bool, or lines: @autoclosure () -> [String]) {
        if asJSON {
            print(json: Payload(encoding: report).bytes)
        } else {
            print(lines())
        }
    }

    /// Writes to standard output without adding a line break.
    static func write(_ text: String) {
        if !attemptWrite(text) { CommandProcess.exit(EXIT_FAILURE) }
    }

    /// Prints a line of a command that repeats its work until it is stopped. Only a closed pipe ends it.
    static func printWhileRunning(_ text: String) { _ = attemptWrite(text + "\n") }

    /// Writes to standard output. Reports a failure, and returns whether the text was written.
    private static func attemptWrite(_ text: String) -> Bool {
        guard let errorNumber = writeAll(text, to: STDOUT_FILENO) else { return true }
        if errorNumber == EPIPE { CommandProcess.exit(closedPipeExitCode) }
        printError("apus: cannot write to standard output: \(String(cString: strerror(errorNumber)))")
        return false
    }

    package static func printError(_ text: String) { writeError(text + "\n") }

    /// Writes to standard error without adding a line break.
    package static func writeError(_ text: String) {
        let errorNumber: Int32? = writeAll(text, to: STDERR_FILENO)
        if errorNumber != nil { errorStreamFailed.store(true, ordering: .relaxed) }
    }

    /// Returns the error number if the text cannot be written completely.
    private static func writeAll(_ text: String, to descriptor: Int32) -> Int32? {
        var rest: ArraySlice<UInt8> = Array(text.utf8)[...]
        while !rest.isEmpty {
            let count: Int = rest.withUnsafeBytes { Foundation.write(descriptor, $0.baseAddress, $0.count) }
            if count >= 0 {
                rest = rest.dropFirst(count)
            } else if errno == EAGAIN {
                // The parent process can pass a pipe that does not block.
                var request = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
                poll(&request, 1, -1)
            } else if errno != EINTR {
                return errno
            }
        }
        return nil
    }
}

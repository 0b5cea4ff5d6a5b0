import ApusOutsideWorldServer
import ArgumentParser
import Dispatch
import Foundation

/// Runs the mock services that the examples call.
@main
struct MockServices: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "mock-services",
        abstract: "Serve mock services that record each call and can inject failures and delays.",
        discussion: """
            Every request is recorded and gets a 200 response with a JSON body, except for:
              GET /_calls      list the recorded calls in order; filter with ?prefix=PATH
              DELETE /_calls   clear the recorded calls
              POST /_fail      inject a fault; times -1 lasts until it is cleared:
                               {"path": prefix, "times": n, "status": 500, "delayMs": 0}
              DELETE /_fail    clear all faults
              POST /_release   send the responses that are being delayed
            """)

    @Option(help: "The HOST:PORT to listen on. Port 0 selects a free port.")
    var listen = "127.0.0.1:7500"

    func run() async throws {
        let pieces = listen.split(separator: ":", omittingEmptySubsequences: false)
        guard pieces.count >= 2, let last = pieces.last, let port = UInt16(last) else {
            throw ValidationError("--listen must be HOST:PORT, not \"\(listen)\"")
        }
        let host = pieces.dropLast().joined(separator: ":").trimmingCharacters(in: ["[", "]"])
        let (signals, sources) = Self.terminationSignals()
        defer { for source in sources { source.cancel() } }
        let server = try await OutsideWorldServer.start(host: host, port: Int(port))
        // Write without buffering, because a parent process waits for this line.
        let shown = host.contains(":") ? "[\(host)]" : host
        try FileHandle.standardOutput.write(
            contentsOf: Data("mock-services listening on \(shown):\(server.port)\n".utf8))
        for await _ in signals { break }
        try await server.stop()
    }

    /// Returns a stream of SIGTERM and SIGINT signals, which no longer terminate the process. The caller must
    /// retain the returned sources.
    private static func terminationSignals() -> (AsyncStream<Int32>, [any DispatchSourceSignal]) {
        let (stream, continuation) = AsyncStream.makeStream(of: Int32.self)
        let sources = [SIGTERM, SIGINT].map { number in
            signal(number, SIG_IGN)
            let source = DispatchSource.makeSignalSource(signal: number, queue: .global())
            source.setEventHandler { continuation.yield(number) }
            // Wait until Dispatch has installed its handler on another thread. A signal that arrived earlier
            // would be ignored.
            let registered = DispatchSemaphore(value: 0)
            source.setRegistrationHandler { registered.signal() }
            source.resume()
            registered.wait()
            return source
        }
        return (stream, sources)
    }
}

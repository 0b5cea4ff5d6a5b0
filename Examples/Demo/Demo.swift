import ApusGateway
import Dispatch
import Foundation

/// The failover demo. It kills a node under load, and verifies that nothing was lost.
@main
enum Demo {
    /// How the process exits when a signal interrupts it.
    private enum SignalOutcome { case succeed, fail }

    static func main() async {
        // Each executing step holds a connection, and macOS allows only 256 open files by default.
        _ = OpenFiles.raiseLimit()
        do {
            switch try Command(Array(CommandLine.arguments.dropFirst())) {
            case .help:
                print(Command.usage)
            case .serve(let role):
                try await role.serve()
            case .cluster(let firstPort):
                // Ctrl-C is the normal way to stop this command.
                try await withStage(onSignal: .succeed) { stage -> Void in
                    var cluster = try await LocalCluster(firstPort: firstPort, stage: stage)
                    try await cluster.run()
                }
            case .show(let layout):
                let isProved = try await withStage(onSignal: .fail) { stage in
                    var show = try await Show(layout, stage: stage)
                    return try await show.run()
                }
                exit(isProved ? 0 : 1)
            }
        } catch {
            FileHandle.standardError.write(Data("demo: \(error)\n".utf8))
            exit(1)
        }
    }

    /// Runs `body`, and then removes its processes and their data.
    private static func withStage<Value>(
        onSignal outcome: SignalOutcome, _ body: (Stage) async throws -> Value
    ) async throws -> Value {
        let stage = try Stage()
        let signals = cleanUpOnSignal(stage, then: outcome)
        defer {
            stage.cleanUp()
            for source in signals { source.cancel() }
        }
        do {
            return try await body(stage)
        } catch {
            // Errors after a signal result from the cleanup. Wait for the signal handler to exit.
            while stage.isOver { sleep(1) }
            throw StageFailure(description: "\(error)\n\(stage.lastWords())")
        }
    }

    private static func cleanUpOnSignal(
        _ stage: Stage, then outcome: SignalOutcome
    ) -> [any DispatchSourceSignal] {
        // A closed output pipe must not end the process before the cleanup.
        signal(SIGPIPE, SIG_IGN)
        return [SIGINT, SIGTERM, SIGHUP].map { number in
            signal(number, SIG_IGN)
            let source = DispatchSource.makeSignalSource(signal: number, queue: .global())
            source.setEventHandler {
                stage.cleanUp()
                print("\ninterrupted; stopped the processes and removed their data")
                exit(outcome == .succeed ? 0 : 128 + number)
            }
            // A signal is ignored until the source is registered, which happens on another thread.
            let registered = DispatchSemaphore(value: 0)
            source.setRegistrationHandler { registered.signal() }
            source.resume()
            registered.wait()
            return source
        }
    }
}

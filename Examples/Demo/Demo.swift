import ApusGateway
import Dispatch
import Foundation

/// The crash recovery demo. It kills a node under load, restarts it, and verifies that nothing was lost.
@main
enum Demo {
    static func main() async {
        do {
            // Each executing step holds a connection, and macOS allows only 256 open files by default.
            _ = OpenFiles.raiseLimit()
            let arguments = Array(CommandLine.arguments.dropFirst())
            guard arguments.isEmpty else { return try await ServerRole.serve(arguments) }
            let stage = try Stage()
            let signals = cleanUpOnSignal(stage)
            defer { for source in signals { source.cancel() } }
            do {
                var show = Show(stage: stage)
                let isProved = try await show.run()
                stage.cleanUp()
                show.printNextSteps()
                exit(isProved ? 0 : 1)
            } catch {
                // Errors after a signal result from the cleanup. Wait for the signal handler to exit.
                while stage.isOver { sleep(1) }
                let words = stage.lastWords()
                stage.cleanUp()
                FileHandle.standardError.write(Data("demo: \(error)\n\(words)\n".utf8))
                exit(1)
            }
        } catch {
            FileHandle.standardError.write(Data("demo: \(error)\n".utf8))
            exit(1)
        }
    }

    private static func cleanUpOnSignal(_ stage: Stage) -> [any DispatchSourceSignal] {
        [SIGINT, SIGTERM, SIGHUP].map { number in
            signal(number, SIG_IGN)
            let source = DispatchSource.makeSignalSource(signal: number, queue: .global())
            source.setEventHandler {
                stage.cleanUp()
                print("\ninterrupted; stopped the processes and removed their data")
                exit(128 + number)
            }
            source.resume()
            return source
        }
    }
}

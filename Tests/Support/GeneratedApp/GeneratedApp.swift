import Apus
import ApusClient
import Foundation
import Observation

/// An app that knows `AppBackend` only through generated types. `GeneratedAppTests` compiles and runs it.
@main @MainActor
struct GeneratedApp {
    let state: LiveState<Actors.OrderActor> = LiveState()
    let run: LiveRun<Actors.OrderActor> = LiveRun()
    let progress: LiveStream<String> = LiveStream()
    let presence: LivePresence<Actors.OrderActor> = LivePresence()

    static func main() async throws {
        let client = try Client(Actors.self, node: CommandLine.arguments[1])
        let shelf = client.sampleShelf("s")
        show("unchanged: \(try await shelf.isSample(shelf.sample()))")
        for try await number in shelf.repeat(7) { show("repeated: \(number)") }

        let order = client.order("o-1")
        try await order.create()
        let app = GeneratedApp()
        app.render()
        await withDiscardingTaskGroup { group in
            group.addTask { await app.state.follow(order) }
            group.addTask { await app.run.follow(order) }
            group.addTask { await app.progress.follow(Actors.OrderActor.Streams.progress, of: order) }
            group.addTask { await app.presence.follow(order, parameters: "Ada") }
        }
    }

    /// Prints the models, and does so again when Observation reports a change, as SwiftUI does for a view.
    private func render() {
        withObservationTracking {
            let columns: [String?] = [
                state.state?.status.rawValue, run.status?.rawValue, run.output?.carrier,
                progress.values.joined(separator: ","), presence.users.values.sorted().joined(separator: ","),
                "\(state.connectionStatus)",
            ]
            Self.show(columns.map { $0 ?? "-" }.joined(separator: " | "))
        } onChange: {
            Task { await render() }
        }
    }

    private static func show(_ line: String) { FileHandle.standardOutput.write(Data((line + "\n").utf8)) }
}

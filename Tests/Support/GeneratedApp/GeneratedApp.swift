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

        #if OPEN_ENUMS
        show("kept: \(try keepsUnknownCases())")
        #endif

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

    #if OPEN_ENUMS
    private static func keepsUnknownCases() throws -> Bool {
        func keeps(_ json: String, as type: (some Codable).Type) throws -> Bool {
            try JSONEncoder().encode(JSONDecoder().decode(type, from: Data(json.utf8))) == Data(json.utf8)
        }
        return try keeps(#""lost""#, as: Actors.OrderStatus.self) && keeps("7", as: Actors.SampleLevel.self)
            && keeps(#"{"gift":{"from":"Ada"}}"#, as: Actors.SamplePayment.self)
    }
    #else
    /// Compiles only while closed enums have no additional case.
    private static func isOpen(_ status: Actors.OrderStatus) -> Bool {
        switch status {
        case .new, .packed: true
        case .shipped: false
        }
    }
    #endif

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

#if OPEN_ENUMS
let identifiableType: any Identifiable.Type = Actors.SampleZone.self
#else
extension Actors.SampleZone: Identifiable {}
#endif

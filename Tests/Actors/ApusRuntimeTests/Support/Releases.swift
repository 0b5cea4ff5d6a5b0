import Apus

@testable import WorkflowTrials

/// The original version of the `order` actor. Tests upgrade from this version to `Later`.
enum Earlier {
    struct Program: Registry {
        let order: Order
        init() { order = Order { _ in } }
        init(_ script: @escaping Order.Script) { order = Order(script: script) }
    }

    struct Address: Codable, Sendable { var city = "Bern" }
    struct Line: Codable, Sendable { var name = "" }
    struct Receipt: Codable, Sendable { var total = 7 }
    enum Status: String, Codable, Sendable { case open, paid }

    struct Order: DurableActor {
        typealias Script = @Sendable (inout Workflow<Order>) async throws -> Void
        struct State: DurableState {
            var count = 0
            var address = Address()
            var lines = [Line(name: "tea")]
            var prices = ["tea": 3]
        }
        struct Input: Codable, Sendable { var status = Status.paid }
        struct Queues: Declarations {
            let jobs = Queue<Line>()
            let marks = Queue<Status>()
        }
        struct Actions: Declarations {
            let add = Action<Int, Int> { turn, amount in
                turn.state.count += amount
                turn.state.prices = [:]
                return turn.state.count
            }
            let status = Query<Status> { _ in .paid }
        }
        let script: Script
        func run(_ workflow: inout Workflow<Self>) async throws { try await script(&workflow) }
    }
}

/// A newer version of the actor in `Earlier`, with added fields and a renamed enum case.
enum Later {
    struct Program: Registry {
        let order: Order
        init() { order = Order { _ in } }
        init(_ script: @escaping Order.Script) { order = Order(script: script) }
    }

    /// This type does not conform to `Defaulted`, so its new field gets its default from the enclosing
    /// state's default value.
    struct Address: Codable, Sendable {
        var city = "Bern"
        var country = "CH"
    }
    struct Line: Defaulted, Equatable {
        var name = ""
        var notes = ["none"]
    }
    struct Receipt: Defaulted {
        var total = 0
        var currency = "CHF"
    }
    enum Status: String, Codable, Sendable { case open, settled }

    struct Order: DurableActor {
        typealias Script = @Sendable (inout Workflow<Order>) async throws -> Void
        struct State: DurableState {
            var count = 1
            var address = Address()
            var lines: [Line] = []
            var prices = ["tea": 3]
            var notes: [String] = ["new"]
            var weight: Double?
        }
        struct Input: Codable, Sendable { var status = Status.open }
        struct Queues: Declarations {
            let jobs = Queue<Line>()
            let marks = Queue<Status>()
        }
        struct Actions: Declarations {
            let add = Action<Int, Int> { turn, amount in
                turn.state.count += amount
                return turn.state.count
            }
            let status = Query<Status> { _ in .settled }
        }
        let script: Script
        func run(_ workflow: inout Workflow<Self>) async throws { try await script(&workflow) }
    }
}

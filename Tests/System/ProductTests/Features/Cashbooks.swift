import Apus
import ApusCLI
import NIOHTTP1

/// A kind with declared schedules, an internal action and an internal queue.
struct Cashbook<Schedules: Declarations>: DurableActor {
    struct State: DurableState {
        /// The due time of each closing, in seconds since 1970.
        var closings: [Int] = []
        var total: Int = 0
    }
    struct Queues: Declarations { let postings: Queue<Int> = Queue(access: .internal) }
    struct Actions: Declarations {
        let close: Action<NoInput, NoOutput> = .init(access: .internal) { turn in
            turn.state.closings.append(Int((turn.scheduledAt?.rawValue ?? 0) / 1_000_000))
        }
        let correct: Action<Int, NoOutput> = .init(access: .internal) { turn, cents in
            turn.state.total += cents
        }
    }
}

struct CashbookSchedules: Declarations {
    let close: ActorInterval<Cashbook<Self>> = ActorInterval(.seconds(2), missed: .all) { $0.close() }
}

/// The next release adds a schedule.
struct ChangedCashbookSchedules: Declarations {
    let close: ActorInterval<Cashbook<Self>> = ActorInterval(.seconds(2), missed: .all) { $0.close() }
    let fee: ActorCron<Cashbook<Self>> = ActorCron("0 0 29 2 *") { $0.correct(1) }
}

/// A helper of `Schedules` and `CodeChanges`. Each use deletes its actor, so restores need no model.
enum Cashbooks {
    private static let path: String = "/v2/actors/cashbook/a"

    static func create(_ world: World) async throws {
        let response = try await world.send(.PUT, path)
        try verify(response.isSuccess, "an actor can be created", "\(response)")
    }

    /// Verifies the schedules of the actor that `create` has made before a deploy.
    static func verifyDeploy(_ world: World) async throws {
        if world.deployment.runsChangedCode, world.deployment.formatVersion == .current {
            let hasBoth = { (actor: JSONValue) in actor["schedules"]?.array?.count == 2 }
            let actor = try await CodeChanges.eventually(path, world, hasBoth)
            try verify(hasBoth(actor), "a new declared schedule reaches existing actors", "\(actor)")
        }
        _ = try await world.send(.DELETE, path)
    }

    /// Lets a paused declared schedule catch up, asks for one of its times again, and corrects the total.
    static func close(_ world: World) async throws {
        try await create(world)
        _ = try await world.send(.POST, path + "/pause-schedule", #"{"schedule":"close"}"#)
        try await world.deployment.advance(by: .seconds(4))
        _ = try await world.send(.POST, path + "/resume-schedule", #"{"schedule":"close"}"#)
        try await world.deployment.settle()
        let closed = try await CodeChanges.eventually(path, world) {
            $0["state"]?["closings"]?.array?.count == 2
        }
        let time: String = closed["schedules"]?.array?.first?["last"]?["due"]?.string ?? ""
        let again = try await world.send(
            .POST, path + "/run-missed-time", #"{"schedule":"close","for":"\#(time)"}"#)
        try verify(
            again.isSuccess && !again.didChange, "a time that has fired does not fire again", "\(again)")
        try await repair(world)
        let actor = try await world.get(path)
        let state: JSONValue? = actor.body["state"]
        try verify(
            state?["closings"]?.array?.count == 2 && state?["total"]?.integer == 5,
            "each declared time and each internal call takes effect once", "\(actor)")
        _ = try await world.send(.DELETE, path)
    }

    private static func repair(_ world: World) async throws {
        for (route, body) in [("/actions/correct", "1"), ("/queues/postings", #"{"body":1}"#)] {
            let direct = try await world.send(.POST, path + route, body)
            try verify(direct.status == 403, "internal actions and queues reject clients", "\(direct)")
        }
        let call = try await world.send(
            .POST, path + "/call-internal", #"{"action":"correct","input":5,"reason":"ticket 812"}"#)
        try verify(call.isSuccess, "an operator calls an internal action with a reason", "\(call)")
    }
}

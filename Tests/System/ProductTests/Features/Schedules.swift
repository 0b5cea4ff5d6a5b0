import Apus
import ApusBase
import ApusCLI

/// Scheduled actions. Each due time fires once and in order, also after downtime or parking.
struct Schedules: Feature {
    enum Operation: Codable {
        case once(name: String, afterSeconds: Int)
        case every(name: String, seconds: Int)
        /// Makes `onWake` declare a cron schedule whose input changes with each firing.
        case declareAtWake
        case cancel(name: String)
        case cancelAsOperator(name: String)
        /// Pauses or resumes an existing schedule, which `index` selects.
        case togglePause(index: Int)
        case runNow(index: Int)
        /// Uses a kind with declared schedules.
        case closeBooks
        /// The action that a schedule invokes. `count` exists only to give each firing a different input.
        case fire(count: Int)
    }

    private struct PendingSchedule {
        var dueMicros: UInt64
        var interval: UInt64?
    }

    private static let microsPerSecond: UInt64 = 1_000_000
    private static let cronName = "cron"
    private var pending: [String: PendingSchedule] = [:]
    private var pausedNames: Set<String> = []
    /// The due times that have fired, in microseconds.
    private var firedTimes: [Int] = []

    static var closingOperations: [Operation] { [.closeBooks] }
    static func needsCurrentFormat(_ operation: Operation) -> Bool {
        if case .closeBooks = operation { true } else { false }
    }

    static func randomOperation(_ dice: inout Dice) -> Operation {
        let name = dice.pick(["x", "y", "z"])
        let seconds = dice.number(1...200)
        return dice.pick([
            .once(name: name, afterSeconds: seconds), .once(name: name, afterSeconds: seconds),
            .every(name: name, seconds: 90 + seconds), .declareAtWake, .cancel(name: name),
            .cancelAsOperator(name: name), .cancelAsOperator(name: name), .togglePause(index: seconds),
            .togglePause(index: seconds), .runNow(index: seconds),
        ])
    }

    mutating func perform(_ operation: Operation, on actor: TestActor) async throws {
        let now = actor.deployment.now
        defer { pausedNames.formIntersection(pending.keys) }
        switch operation {
        case .togglePause(let index), .runNow(let index):
            try await manage(operation, index: index, on: actor)
            return
        case .closeBooks:
            if actor.key == Self.targets.first { try await Cashbooks.close(actor.world) }
            return
        // The model cannot predict whether the new declaration keeps an overdue time.
        case .declareAtWake where pausedNames.contains(Self.cronName): return
        default: break
        }
        if case .cancelAsOperator(let name) = operation {
            let response = try await actor.sendCommand("unschedule", #"{"schedule":"\#(name)"}"#)
            try verify(
                response.didChange == (pending[name] != nil) || actor.isParked,
                "unschedule cancels an existing schedule", "\(response)")
            if response.didChange { pending[name] = nil }
            return
        }
        // Do not replace one repeating schedule with another. It may keep its old due time, which the model
        // cannot predict.
        if case .every(let name, _) = operation, pending[name]?.interval != nil { return }
        guard try await actor.call(Self.self, operation) else { return }
        switch operation {
        case .once(let name, let seconds):
            pending[name] = PendingSchedule(dueMicros: now + UInt64(seconds) * Self.microsPerSecond)
        case .every(let name, let seconds):
            let interval = UInt64(seconds) * Self.microsPerSecond
            pending[name] = PendingSchedule(dueMicros: now + interval, interval: interval)
        case .declareAtWake:
            let interval = 120 * Self.microsPerSecond
            pending[Self.cronName] = PendingSchedule(
                dueMicros: (now / interval + 1) * interval, interval: interval)
        case .cancel(let name): pending[name] = nil
        case .cancelAsOperator, .fire, .togglePause, .runNow, .closeBooks: break
        }
    }

    private mutating func manage(_ operation: Operation, index: Int, on actor: TestActor) async throws {
        guard !pending.isEmpty else { return }
        let name: String = pending.keys.sorted()[index % pending.count]
        let body: String = #"{"schedule":"\#(name)"}"#
        if case .runNow = operation {
            let response = try await actor.sendCommand("run-schedule", body)
            try verify(
                response.didChange != actor.isParked, "a schedule runs unless it is parked", "\(response)")
            if response.didChange { firedTimes.append(Int(actor.deployment.now)) }
            return
        }
        let command: String = pausedNames.contains(name) ? "resume-schedule" : "pause-schedule"
        let response = try await actor.sendCommand(command, body)
        try verify(response.didChange, "a schedule can be paused and resumed", "\(response)")
        pausedNames.formSymmetricDifference([name])
    }

    private var active: [String: PendingSchedule] { pending.filter { !pausedNames.contains($0.key) } }

    mutating func check(_ actor: TestActor) async throws {
        while !actor.isParked,
            let (name, next) = active.min(by: { $0.value.dueMicros < $1.value.dueMicros }),
            next.dueMicros <= actor.deployment.now
        {
            firedTimes.append(Int(next.dueMicros))
            pending[name] = next.interval.map {
                PendingSchedule(dueMicros: next.dueMicros + $0, interval: $0)
            }
        }
        let found = actor.list(Self.name)
        let detail = "\(actor.key) fired at \(found), expected \(firedTimes)"
        try verify(found.sorted() == firedTimes.sorted(), "each due time of a schedule fires once", detail)
        try verify(found == firedTimes, "schedules fire in the order of their due times", detail)
        let listed = actor.description?["schedules"]?.array?.compactMap { $0["name"]?.string } ?? []
        try verify(
            listed.sorted() == pending.keys.sorted(), "acknowledged schedules are listed",
            "\(actor.key) lists \(listed), expected \(pending.keys.sorted())")
    }

    static func runTurn(_ operation: Operation, _ turn: inout Turn<Subject>) throws {
        let fire = try Call(Self.self, .fire(count: 0))
        switch operation {
        case .once(let name, let seconds):
            _ = turn.schedule(after: .seconds(seconds), named: name, missed: .all) { $0.perform(fire) }
        case .every(let name, let seconds):
            _ = turn.schedule(every: .seconds(seconds), named: name, missed: .all) { $0.perform(fire) }
        case .declareAtWake:
            turn.state.lists[cronName] = []
            try onWake(&turn)
        case .cancel(let name): turn.cancelSchedule(name)
        case .fire:
            let due = Int(turn.scheduledAt?.rawValue ?? 0)
            turn.append(due, to: name)
        case .cancelAsOperator, .togglePause, .runNow, .closeBooks: break
        }
    }

    static func onWake(_ turn: inout Turn<Subject>) throws {
        guard turn.state.lists[cronName] != nil else { return }
        let fire = try Call(Self.self, .fire(count: turn.state.lists[name]?.count ?? 0))
        _ = turn.schedule(cron: "*/2 * * * *", named: cronName, missed: .all) { $0.perform(fire) }
    }
}

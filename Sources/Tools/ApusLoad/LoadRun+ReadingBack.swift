import ApusBase
import ApusCLI
import ApusClient
import ApusProtocol
import ApusTransport
import Foundation
import NIOHTTP1
import Synchronization

extension LoadRun {
    /// The number of actors that are read and checked per batch, which bounds memory use.
    private static let pageSize = 5_000

    /// Reads every actor and compares it with the model.
    func readBack(since start: ContinuousClock.Instant) async throws {
        try await readCounters()
        try await readBanks()
        try await readAlarms(since: start)
        let orders = model.withLock { $0.orderNumbers }
        let ends = try await readActors(at: orders, "orders") { try await self.finalState(of: $0) }
        var effects = try await fetchEffects("/orders/\(keyPrefix)/", isWanted: !orders.isEmpty)
        model.withLock { [effects] model in
            var effects = effects
            model.judge(orders: ends, &effects)
        }
        effects = try await self.fetchEffects(
            "/verify/alarms/\(keyPrefix)/", isWanted: settings.timerCount > 0)
        guard var rings = effects else { return }
        model.withLock { model in
            for number in 0..<model.alarms.count where model.alarms.isSet(number) {
                rings.judge("/verify/alarms/\(keyPrefix)/\(number)", happens: true, &model.violations)
            }
        }
    }

    /// Checks all counters, including those without acknowledged changes, to detect spurious writes.
    private func readCounters() async throws {
        for first in stride(from: 0, to: settings.counterCount, by: Self.pageSize) {
            let page = first..<min(settings.counterCount, first + Self.pageSize)
            let totals = try await readActors(at: Array(page), "counters", of: settings.counterCount) {
                number in
                try await self.members("counter", number)?["state"]?.integerValue("count")
            }
            model.withLock { $0.judge(counters: page, totals) }
        }
    }

    // MARK: Banks

    private func readBanks() async throws {
        let banks = model.withLock { $0.transfers.bankCount }
        let deadline = ContinuousClock.now + settings.timeout
        for bank in 0..<banks {
            let numbers = Array(model.withLock { $0.transfers.accounts(ofBank: bank) })
            while true {
                let accounts = try await readActors(
                    at: numbers, "accounts", of: banks * settings.accountsPerBank
                ) {
                    number in
                    try await self.state("verifyAccount", number, as: VerifiedAccount.self)
                }
                let isOver = ContinuousClock.now >= deadline
                let isJudged = model.withLock { model in
                    guard isOver || model.transfers.isSettled(bank, accounts) else { return false }
                    model.transfers.judge(bank, accounts, bankName: keyPrefix, &model.violations)
                    return true
                }
                if isJudged {
                    let there = accounts.keys.sorted()
                    let ledgers = try await readActors(
                        at: there, "ledgers", of: banks * settings.accountsPerBank
                    ) {
                        try await self.ledger($0)
                    }
                    model.withLock { model in
                        for (number, ledger) in ledgers.sorted(by: { $0.key < $1.key }) {
                            guard let account = accounts[number] else { continue }
                            ledger.judge(account, "verifyAccount/\(keyPrefix)/\(number)", &model.violations)
                        }
                    }
                    break
                }
                // Some transfers are still in flight. Wait, and then read the accounts again.
                try await Task.sleep(for: .milliseconds(100))
            }
        }
    }

    /// Reads the totals from an account's database. Returns `nil` if the kind has no `ledger` action.
    private func ledger(_ number: Int) async throws -> VerifiedLedger? {
        do {
            let output = try await connection.call(try address("verifyAccount", number), "ledger", .null)
            return try decode(VerifiedLedger.self, output, "verifyAccount", number)
        } catch ClientError.actor(let error) where error.is(.actionNotFound) {
            return nil
        } catch let error as ClientError {
            throw LoadFailure(description: "cannot read back the ledger of account \(number): \(error)")
        }
    }

    // MARK: Timers

    private func readAlarms(since start: ContinuousClock.Instant) async throws {
        guard settings.timerCount > 0 else { return }
        let due = start + settings.timersDue.upperBound
        while ContinuousClock.now < due {
            let rest = (due - ContinuousClock.now).components.seconds + 1
            stage.withLock { $0 = "waiting for timers; the last is due in \(rest) s" }
            try await Task.sleep(for: min(.seconds(1), due - ContinuousClock.now))
        }
        let deadline = due + settings.timeout
        for first in stride(from: 0, to: settings.timerCount, by: Self.pageSize) {
            let page = first..<min(settings.timerCount, first + Self.pageSize)
            let ends = try await readActors(at: Array(page), "timers", of: settings.timerCount) { number in
                try await self.alarm(number, deadline: deadline)
            }
            model.withLock { model in
                for number in page {
                    let actor = model.address("verifyAlarm", number)
                    model.alarms.judge(number, actor, ends[number]?.alarm, &model.violations)
                    if let status = ends[number]?.runStatus, status != "completed" {
                        model.violations.recordUndecided(
                            "\(actor): expected a completed run, found \(status)")
                    }
                }
            }
        }
    }

    private func alarm(
        _ number: Int, deadline: ContinuousClock.Instant
    ) async throws -> (alarm: VerifiedAlarm, runStatus: String)? {
        while true {
            guard let members = try await members("verifyAlarm", number) else { return nil }
            let status = try (members["run"] ?? Payload("{}")).members()["status"]?.string ?? "absent"
            if Self.hasEnded(status) || ContinuousClock.now >= deadline {
                let state = members["state"] ?? .null
                return (try decode(VerifiedAlarm.self, state, "verifyAlarm", number), status)
            }
            try await Task.sleep(for: .milliseconds(200))
        }
    }

    // MARK: Orders

    /// Returns an order's state once its run has ended or the timeout has expired.
    private func finalState(of order: Int) async throws -> LoadModel.FinalOrderState? {
        let deadline = ContinuousClock.now + settings.timeout
        while true {
            guard let order = try await members("order", order) else { return nil }
            let run = try (order["run"] ?? Payload("{}")).members()["status"]?.string ?? "absent"
            if Self.hasEnded(run) || ContinuousClock.now >= deadline {
                let queues = try (order["queues"] ?? Payload("{}")).members()
                return LoadModel.FinalOrderState(
                    runStatus: run,
                    status: try (order["state"] ?? Payload("{}")).members()["status"]?.string ?? "absent",
                    messagesLeft: try queues.values.reduce(0) { $0 + (try $1.integerValue()) })
            }
            try await Task.sleep(for: .milliseconds(100))
        }
    }

    private static func hasEnded(_ status: String) -> Bool {
        ["completed", "failed", "cancelled", "stalled"].contains(status)
    }

    // MARK: Effects

    /// Fetches the calls that the mock services recorded under a path. Returns `nil` if no mock services are
    /// configured or no effects are expected.
    private func fetchEffects(_ prefix: String, isWanted: Bool) async throws -> EffectModel? {
        guard isWanted, let mockServices else { return nil }
        stage.withLock { $0 = "reading the effects recorded by the mock services" }
        let caller = HTTPCaller(host: mockServices.host, port: mockServices.port)
        do throws(HTTPFailure) {
            let reply = try await caller.send(.GET, "/_calls?prefix=\(prefix)", timeout: .seconds(60))
            guard reply.isSuccess else { throw .brokenOff("it returned status \(reply.status)") }
            do {
                return EffectModel(
                    try JSONDecoder().decode([EffectModel.Call].self, from: Data(reply.body)))
            } catch { throw .brokenOff("\(error)") }
        } catch {
            throw LoadFailure(description: "cannot query the mock services at \(mockServices): \(error)")
        }
    }

    // MARK: Actors

    /// Reads actors concurrently and reports progress.
    private func readActors<Value: Sendable>(
        at numbers: [Int], _ what: String, of total: Int? = nil,
        _ readActors: @escaping @Sendable (Int) async throws -> Value?
    ) async throws -> [Int: Value] {
        let width = max(32, settings.concurrency)
        return try await withThrowingTaskGroup(of: [(Int, Value)].self) { group in
            for first in 0..<min(width, numbers.count) {
                group.addTask {
                    var found: [(Int, Value)] = []
                    for place in stride(from: first, to: numbers.count, by: width) {
                        let number = numbers[place]
                        if place % 100 == 0 {
                            self.stage.withLock {
                                $0 = "reading back \(what), \(number) of \(total ?? numbers.count)"
                            }
                        }
                        if let value = try await readActors(number) { found.append((number, value)) }
                    }
                    return found
                }
            }
            var all: [Int: Value] = [:]
            for try await found in group { for (number, value) in found { all[number] = value } }
            return all
        }
    }

    private func members(_ kind: String, _ number: Int) async throws -> [String: Payload]? {
        do {
            return try (try await connection.describe(try address(kind, number))).members()
        } catch ClientError.actor(let error) where error.is(.actorNotFound) {
            return nil
        } catch let error as ClientError {
            throw LoadFailure(description: "cannot read back \(kind) \(number): \(error)")
        }
    }

    private func state<Value: Decodable>(
        _ kind: String, _ number: Int, as type: Value.Type
    ) async throws -> Value? {
        guard let state = try await members(kind, number)?["state"] else { return nil }
        return try decode(type, state, kind, number)
    }

    private func decode<Value: Decodable>(
        _ type: Value.Type, _ state: Payload, _ kind: String, _ number: Int
    ) throws -> Value {
        do { return try JSONDecoder().decode(type, from: Data(state.bytes)) } catch {
            throw LoadFailure(description: "the state of \(kind) \(number) is \(state.text)")
        }
    }
}

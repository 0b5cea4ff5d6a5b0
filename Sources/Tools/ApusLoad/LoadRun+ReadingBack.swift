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
        model.withLock { $0.judge(orders: ends, &effects) }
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
                let total: Int = banks * settings.accountsPerBank
                let accounts = try await readActors(at: numbers, "accounts", of: total, account)
                let isOver = ContinuousClock.now >= deadline
                let isJudged = model.withLock { model in
                    guard isOver || model.transfers.isSettled(bank, accounts) else { return false }
                    model.transfers.judge(bank, accounts, bankName: keyPrefix, &model.violations)
                    return true
                }
                if isJudged {
                    let ledgers = try await readActors(
                        at: accounts.keys.sorted(), "ledgers", of: total, ledger)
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

    private func account(_ number: Int) async throws -> VerifiedAccount? {
        guard let state = try await members("verifyAccount", number)?["state"] else { return nil }
        return try decode(VerifiedAccount.self, state, "verifyAccount", number)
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
                try await self.awaitRun("verifyAlarm", number, until: deadline).map { run in
                    let state: Payload = run.members["state"] ?? .null
                    let alarm = try self.decode(VerifiedAlarm.self, state, "verifyAlarm", number)
                    return (alarm: alarm, runStatus: run.status)
                }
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

    // MARK: Orders

    private func finalState(of number: Int) async throws -> LoadModel.FinalOrderState? {
        let deadline: ContinuousClock.Instant = .now + settings.timeout
        guard let (order, status) = try await awaitRun("order", number, until: deadline) else { return nil }
        return LoadModel.FinalOrderState(
            runStatus: status, status: try order["state"]?.members()["status"]?.string ?? "absent",
            messagesLeft: try order["queues"]?.members().values.reduce(0) { try $0 + $1.integerValue() } ?? 0)
    }

    /// Returns an actor's description and run status once the run has ended or `deadline` has passed.
    private func awaitRun(
        _ kind: String, _ number: Int, until deadline: ContinuousClock.Instant
    ) async throws -> (members: [String: Payload], status: String)? {
        while let members = try await members(kind, number) {
            let status: String = try members["run"]?.members()["status"]?.string ?? "absent"
            let hasEnded: Bool = ["completed", "failed", "cancelled", "stalled"].contains(status)
            if hasEnded || .now >= deadline { return (members, status) }
            try await Task.sleep(for: .milliseconds(100))
        }
        return nil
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

    private func decode<Value: Decodable>(
        _ type: Value.Type, _ state: Payload, _ kind: String, _ number: Int
    ) throws -> Value {
        do { return try JSONDecoder().decode(type, from: Data(state.bytes)) } catch {
            throw LoadFailure(description: "the state of \(kind) \(number) is \(state.text)")
        }
    }
}

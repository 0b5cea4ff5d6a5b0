import ApusBase
import ApusProtocol
import NIOCore
import Testing

@testable import ApusGateway

@Suite("Repeated authorization") struct PermitTableTests {
    /// Each output is the number of the step that produced it.
    private struct Model {
        var table: PermitTable<Int> = PermitTable()
        var checks: [(check: PermitTable<Int>.Check, startedAt: Int)] = []
        var suspendedAt: [Permit: Int] = [:]
        var withheld: [Permit: [Int]] = [:]

        mutating func startChecks(at step: Int) {
            while let check = table.startCheck() { checks.append((check, step)) }
            #expect(checks.count <= 16)
        }

        mutating func allow(_ index: Int) {
            let (check, startedAt) = checks.remove(at: index)
            let permit = check.permit
            let released = table.allow(check)
            if table.holders(of: permit).contains(where: { table.blockedPermit(of: $0) != nil }) {
                #expect(released.isEmpty)
                return
            }
            #expect(startedAt >= suspendedAt[permit, default: 0] && released == withheld[permit, default: []])
            forget(permit)
        }

        /// Ends a subscription, and starts it again.
        mutating func replace(_ holder: PermitHolder) {
            guard let permit = table.remove(holder) else { return }
            table.add(holder, with: IssuedPermit(permit: permit, askedAt: .distantFuture))
            forget(permit)
        }

        private mutating func forget(_ permit: Permit) {
            suspendedAt[permit] = nil
            withheld[permit] = nil
        }
    }

    @Test("A232: suspended output is released once, in order, by a later check", arguments: 1...20)
    func outputNeedsLaterCheck(seed: Int) throws {
        var random = SplitMix64(seed: UInt64(seed))
        var model = Model()
        let permits: [Permit] = try (0..<seed).map {
            Permit(actor: try #require(ActorAddress(path: "list/\($0)")), operation: .read)
        }
        for (id, permit) in permits.enumerated() {
            model.table.add(
                .subscription(UInt64(id)), with: IssuedPermit(permit: permit, askedAt: .distantFuture))
            _ = model.table.confirm(permit.actor, quietSince: .distantPast)
        }
        for step in 1...300 {
            let id = Int.random(in: permits.indices, using: &random)
            let holder = PermitHolder.subscription(UInt64(id))
            let permit = permits[id]
            let check = model.checks.indices.randomElement(using: &random)
            switch Int.random(in: 0..<20, using: &random) {
            case 0: model.table.markAllDue()
            case 1: model.replace(holder)
            case 2:
                guard let check else { break }
                for refused in model.table.refuse(model.checks.remove(at: check).check) {
                    model.replace(refused)
                }
            case 3..<7:
                model.table.suspend(permit.actor, at: .uptimeNanoseconds(UInt64(step)))
                model.suspendedAt[permit] = step
            case 7..<14: if let check { model.allow(check) }
            default:
                let isSuspended = model.table.blockedPermit(of: holder) != nil
                #expect(isSuspended == (model.suspendedAt[permit] != nil))
                if isSuspended, model.table.withhold(step, bytes: 1, of: permit) {
                    model.withheld[permit, default: []].append(step)
                }
            }
            model.startChecks(at: step)
        }
        while !model.checks.isEmpty {
            model.allow(0)
            model.startChecks(at: .max)
        }
        #expect(model.suspendedAt.isEmpty && model.withheld.isEmpty)
    }
}

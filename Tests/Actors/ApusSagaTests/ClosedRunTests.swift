import Apus
import ApusBase
import ApusProtocol
import ApusStorage
import Foundation
import Testing

@testable import ApusRuntime
@testable import WorkflowTrials

@Suite("Runs that a parent or an operator has closed")
struct ClosedRunTests {
    /// How a parent is related to its child.
    enum Family: CaseIterable {
        case saga, endsWithParent
        /// The parent catches the failure of its saga's child, and pays by other means.
        case fallback

        var parent: Sale.Script {
            { workflow, provider in
                try await workflow.turn("open") { _ in }
                switch self {
                case .saga: try await workflow.payInChild()
                case .endsWithParent: try await ClosedRunTests.payInCancelledChild("child", &workflow)
                case .fallback:
                    do {
                        try await workflow.payInChild()
                    } catch is ActorError {
                        try await workflow.pay(provider, by: "wallet")
                    }
                }
            }
        }
    }

    private static let child: String = "sale/child"
    private static let repetitions: [ActorCommand] = [
        .recover, .restart(input: nil), .rewind(to: "screen", isPreview: false),
    ]

    /// A child that fails during an outage before it has anything to roll back, so that it is recoverable.
    private static let screenedPayment: Sale.Script = { workflow, provider in
        try await workflow.step("screen") {
            if provider.state.health["screen"] == .rejecting { throw Unretryable("the service is down") }
        }
        try await workflow.pay(provider)
    }

    private static let paysAndWaits: Sale.Script = { workflow, provider in
        try await workflow.pay(provider)
        try await workflow.idle()
    }

    private static func payInCancelledChild(_ key: String, _ workflow: inout Workflow<Sale>) async throws {
        try await workflow.start("pay", \Sales.sale, key, endOfParent: .cancels)
        try await workflow.awaitRun("paid", \Sales.sale, key)
    }

    private func shopAfterOutage(_ parent: @escaping Sale.Script) throws -> SagaShop {
        let shop = try SagaShop(["screen": .rejecting], child: Self.screenedPayment, parent)
        shop.provider.set([:])
        try #require(try shop.status(Self.child) == "failed")
        return shop
    }

    @Test(
        "W167: only its parent repeats the work of a closed child", arguments: Family.allCases, [false, true])
    func onlyParentRepeatsChild(family: Family, restartsNode: Bool) throws {
        let shop = try shopAfterOutage(family.parent)
        if restartsNode { shop.node.restart() }
        #expect(try shop.problems(of: Self.child).isEmpty)
        for command in Self.repetitions {
            #expect(try shop.sendInBulk(command, to: Self.child).hasPrefix("skipped: its parent"))
            if family == .fallback || (family == .endsWithParent && command == .recover) { continue }
            let error = #expect(throws: ActorError.self) { try shop.send(command, to: Self.child) }
            #expect(error?.is(.notRecoverable) == true && error?.message.contains(SagaShop.sale) == true)
        }
        if family == .endsWithParent { try shop.follow(try #require(try shop.remedies().first)) }
        if family != .fallback { try shop.follow(try #require(try shop.remedies().first)) }
        #expect(try shop.status() == "completed" && shop.provider.balance == 100)
        #expect(try shop.closer(of: Self.child) == (family == .fallback ? "parent" : nil))
    }

    @Test(
        "An operator can recover a failed child by name until its parent compensates it",
        arguments: [false, true])
    func uncompensatedChildIsRecoverable(isCompensated: Bool) throws {
        let shop = try shopAfterOutage { workflow, _ in
            do { try await workflow.payInChild() } catch is ActorError { try await workflow.idle() }
        }
        if isCompensated {
            try shop.send(.cancel(rollback: true))
            #expect(throws: ActorError.self) { try shop.send(.recover, to: Self.child) }
        } else {
            try shop.send(.recover, to: Self.child)
            #expect(try shop.status(Self.child) == "completed" && shop.provider.balance == 100)
            try shop.send(.cancel(rollback: true))
        }
        #expect(shop.provider.balance == 0)
    }

    /// A transfer that nothing can reverse, followed by a payment that an outage prevents.
    private static let transferAndPayment: Sale.Script = { workflow, provider in
        try await workflow.step("transfer") { attempt in
            _ = try await provider.perform("transfer", .init(order: "lamp"), key: attempt.idempotencyKey)
        }
        try await screenedPayment(&workflow, provider)
    }

    @Test("W167: the advice continues a failed child that ends with its parent", arguments: [false, true])
    func adviceContinuesFailedChild(restartsNode: Bool) throws {
        let shop = try SagaShop(
            ["screen": .rejecting], child: Self.transferAndPayment, Family.endsWithParent.parent)
        shop.provider.set([:])
        if restartsNode { shop.node.restart() }
        let remedies: [[String]] = Array(try shop.remedies().prefix(2))
        #expect(remedies == [["runs", "recover", Self.child], ["runs", "recover", SagaShop.sale]])
        for remedy in remedies { try shop.follow(remedy) }
        #expect(try shop.status() == "completed")
        #expect(shop.provider.state.effects.map(\.service) == ["transfer", "card"])
    }

    /// What ends the order of a failed child, so that the child must not continue.
    enum OrderEnd: CaseIterable { case refund, owedRefund, closure, restart, childRefund }

    @Test("W167: a failed child does not continue after its order has ended", arguments: OrderEnd.allCases)
    func childOfEndedOrderStaysClosed(end: OrderEnd) throws {
        let child: Sale.Script = { workflow, provider in
            if end == .childRefund {
                _ = try await workflow.attempt("deposit") { scope in
                    try await scope.use("deposit", of: provider)
                    try await scope.step("check") { () -> Void in throw Unretryable("rejected") }
                }
            }
            try await Self.screenedPayment(&workflow, provider)
        }
        var health: [String: SagaProvider.Health] = ["screen": .rejecting]
        if end == .owedRefund { health["refund"] = .rejecting }
        let shop = try SagaShop(health, child: child) { workflow, provider in
            if provider.state.isDeployed { try await workflow.idle() }
            if [.refund, .owedRefund, .restart].contains(end) {
                try await workflow.use("card", of: provider)
            }
            try await Self.payInCancelledChild("child", &workflow)
        }
        shop.provider.set([:])
        if end == .closure { try shop.send(.cancel(rollback: false)) }
        if end == .restart {
            shop.deploy()
            try shop.send(.restart(input: nil), .rollback)
        }
        let error = #expect(throws: ActorError.self) { try shop.send(.recover, to: Self.child) }
        #expect(error?.is(.notRecoverable) == true)
        #expect(try shop.status(Self.child) == "failed")
        #expect(try !shop.remedies().contains(["runs", "recover", Self.child]))
    }

    @Test("W167: the refund of an order cancels a child that an operator has recovered")
    func refundCancelsRecoveredChild() throws {
        let child: Sale.Script = { workflow, provider in
            try await Self.screenedPayment(&workflow, provider)
            try await workflow.idle()
        }
        let shop = try SagaShop(["screen": .rejecting], child: child) { workflow, provider in
            if try workflow.input != nil { try await workflow.idle() }
            try await workflow.use("deposit", of: provider)
            do { try await Self.payInCancelledChild("child", &workflow) } catch is ActorError {}
        }
        shop.provider.set([:])
        try shop.send(.recover, to: Self.child)
        #expect(shop.provider.balance == 200)
        try shop.send(.restart(input: Payload(#""later""#)), .rollback)
        #expect(try shop.status(Self.child) == "cancelled" && shop.provider.balance == 0)
    }

    @Test("A child that its parent never awaited is closed when it is compensated")
    func unawaitedChildIsClosed() throws {
        let shop = try shopAfterOutage { workflow, _ in
            try await workflow.start("pay", \Sales.sale, "child", rollback: true)
            try await workflow.idle()
        }
        #expect(try shop.problems(of: Self.child) == ["failed"])
        try shop.send(.cancel(rollback: true))
        #expect(try shop.closer(of: Self.child) == "parent")
    }

    @Test("A closed child can be recovered once its parent is gone", arguments: [false, true])
    func orphanIsIndependent(isReplaced: Bool) throws {
        let shop = try shopAfterOutage(Family.saga.parent)
        try shop.node.perform(.destroy, on: SagaShop.sale)
        if isReplaced { try shop.node.perform(.create(input: nil), on: SagaShop.sale) }
        try shop.send(.recover, to: Self.child)
        #expect(try shop.status(Self.child) == "completed" && shop.closer(of: Self.child) == nil)
    }

    @Test("An ordinary child stays independent")
    func ordinaryChildIsIndependent() throws {
        let shop = try shopAfterOutage { workflow, _ in
            try await workflow.start("pay", \Sales.sale, "child", rollback: false)
            try await workflow.awaitRun("paid", \Sales.sale, "child")
        }
        #expect(try shop.remedies(forFailed: Self.child).first?[1] == "recover")
        try shop.send(.recover, to: Self.child)
        #expect(try shop.status(Self.child) == "completed")
    }

    @Test("A closed child is a problem while it owes a rollback, which `recover` retries")
    func closedChildRetriesOwedRollback() throws {
        let child: Sale.Script = { workflow, provider in
            try await workflow.reversible("hold", input: NoInput()) { _, _ in
            } rollback: { _, _ in
                try await provider.reverse(SagaProvider.Request(order: "lamp"), key: "hold")
            }
            try await Self.screenedPayment(&workflow, provider)
        }
        let shop = try SagaShop(
            ["screen": .rejecting, "refund": .rejecting], child: child, Family.endsWithParent.parent)
        try shop.send(.failStep("hold/#0"), to: Self.child)
        #expect(try shop.problems(of: Self.child) == ["owedRollback"])
        shop.provider.set([:])
        try shop.send(.recover, to: Self.child)
        #expect(try shop.status(Self.child) == "failed" && shop.problems(of: Self.child).isEmpty)
        #expect(shop.provider.state.effects.isEmpty)
    }

    @Test(
        "W168: a restart starts no new child while an earlier child or grandchild owes its refund",
        arguments: ["child", "grandchild", "abandon"], [false, true])
    func newChildAwaitsEarlierChild(variant: String, restartsNode: Bool) throws {
        let child: Sale.Script = { workflow, provider in
            if variant == "grandchild", !workflow.key.description.hasPrefix("leaf") {
                try await Self.payInCancelledChild("leaf-" + workflow.uuid(), &workflow)
            } else {
                try await Self.paysAndWaits(&workflow, provider)
            }
        }
        let shop = try SagaShop(["refund": .rejecting], child: child) { workflow, _ in
            try await Self.payInCancelledChild(workflow.uuid(), &workflow)
        }
        try shop.send(.restart(input: nil), variant == "abandon" ? .abandon : .rollback)
        if restartsNode { shop.node.restart() }
        try shop.node.run(for: .minutes(10))
        guard variant != "abandon" else {
            #expect(shop.provider.balance == 200)
            return
        }
        #expect(shop.provider.state.effects.count == 1)
        #expect(try shop.node.describe(SagaShop.sale).text.contains("the rollback of the earlier child run"))
        shop.provider.set([:])
        try shop.node.run(for: .minutes(21))
        #expect(shop.provider.state.effects.count == 2 && shop.provider.balance == 100)
    }

    @Test("A plan names the children that end with the run", arguments: [false, true], [false, true])
    func planNamesCancelledChildren(isInSaga: Bool, restarts: Bool) throws {
        let shop = try SagaShop(child: Self.paysAndWaits) { workflow, _ in
            try await workflow.start("pay", \Sales.sale, "child", endOfParent: .cancels, rollback: isInSaga)
            try await workflow.idle()
        }
        let plan: String = try shop.send(restarts ? .restart(input: nil) : .cancel(rollback: false), .preview)
        #expect(plan.contains(#"cancelled and rolled back, unless they have completed: "pay""#))
        #expect(!plan.contains("not rolled back"))
        #expect(try shop.isRefused(.cancel(rollback: nil)) == isInSaga)
    }

    @Test("W167: cancelling a failed run closes its problem, until the run fails again")
    func cancellationClosesProblem() throws {
        let shop = try SagaShop(["ship": .rejecting]) { workflow, provider in
            try await workflow.pay(provider)
            try await workflow.use("ship", of: provider)
        }
        let failure: String? = try shop.node.json("run", "error", of: SagaShop.sale)
        #expect(try shop.remedies().map { $0[1] } == ["restart", "cancel"])
        _ = try shop.sendInBulk(.cancel(rollback: false), statuses: [], to: SagaShop.sale)
        try shop.send(.cancel(rollback: false), .preview)
        #expect(try shop.problems() == ["failed"])

        _ = try shop.sendInBulk(.cancel(rollback: false), to: SagaShop.sale)
        shop.node.restart()
        #expect(try shop.problems().isEmpty && shop.status() == "failed")
        #expect(try shop.node.json("run", "error", of: SagaShop.sale) == failure)
        #expect(try shop.sendInBulk(.restart(input: nil), to: SagaShop.sale).hasPrefix("skipped"))
        try shop.send(.restart(input: nil), .rollback)
        #expect(try shop.problems() == ["failed"])
    }

    @Test("Only a caller with the scope `operate` closes a problem", arguments: [false, true])
    func closingNeedsOperateScope(mayOperate: Bool) throws {
        let shop = try SagaShop(["card": .rejecting], SagaShop.payment)
        var request = ActorRequest(
            target: try #require(ActorAddress(path: SagaShop.sale)),
            operation: .steer(Steering(.cancel(rollback: false))))
        request.context = RequestContext(name: "ada", scopes: mayOperate ? .operate : .cancel)
        shop.node.host.submit(request) { _ in }
        try shop.node.run()
        #expect(try shop.problems() == (mayOperate ? [] : ["failed"]))
    }

    @Test("No advice repeats a closed child that has another problem")
    func closedChildIsNotAdvisedToRepeat() throws {
        let shop = try shopAfterOutage(Family.saga.parent)
        let remedies: [String] = try shop.node.commands(for: .fullQueue, .fullQueue("orders"), of: Self.child)
        #expect(remedies.first == "runs show" && !remedies.contains("runs restart"))
    }

    @Test(
        "A deploy check replays a completed child or grandchild only while a parent can roll it back",
        arguments: [false, true], ["child", "middle"])
    func deployCheckReplaysChild(parentWaits: Bool, key: String) async throws {
        let child: Sale.Script = { workflow, provider in
            guard workflow.key.description == "child" else { return try await workflow.payInChild() }
            if provider.state.isDeployed { try await workflow.step("added") {} }
            try await workflow.pay(provider)
        }
        let parent: Sale.Script = { workflow, _ in
            try await workflow.payInChild(key)
            if parentWaits { try await workflow.idle() }
        }
        let file = URL(filePath: NSTemporaryDirectory() + "apus-\(UUID())")
        defer { try? FileManager.default.removeItem(at: file) }
        try savedRuns(of: [Self.child, "sale/\(key)", SagaShop.sale], in: SagaShop(child: child, parent))
            .write(to: file)
        for isDeployed in [false, true] {
            let provider = SagaProvider()
            provider.change { $0.isDeployed = isDeployed }
            var check = DeployCheck(cluster: "", kinds: [])
            check.familyRuns = file.path
            try await check.run(with: Sales(sale: Sale(provider: provider, parent: parent, child: child)))
            #expect(check.problems.flatMap(\.examples) == (parentWaits && isDeployed ? [Self.child] : []))
        }
    }

    private func savedRuns(of actors: [String], in shop: SagaShop) throws -> Data {
        var lines: String = ""
        for actor in actors {
            guard case .document(let run) = try shop.node.perform(.read(ReadSavedRun()), on: actor) else {
                continue
            }
            lines += run.text + "\n"
        }
        return Data(lines.utf8)
    }
}

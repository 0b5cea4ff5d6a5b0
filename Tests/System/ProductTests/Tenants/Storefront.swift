import Apus
import ApusAgents

/// A shop whose runs move money when another run disappears. The first part of each key is the tenant.
struct Storefront: Registry {
    // Lists are sorted by kind, so a `basket` precedes its `consignment`, and a `purchase` follows it.
    let basket: Sale
    let consignment: Sale
    let purchase: Sale
    let shopper: Shopper
    let register: Register = Register()

    init() { self.init(provider: MockServices().connect()) }

    init(provider: ServiceClient) {
        basket = Sale(provider: provider)
        consignment = Sale(provider: provider)
        purchase = Sale(provider: provider)
        shopper = Shopper(provider: provider)
    }
}

/// Charges a customer, and then does what its input selects.
struct Sale: DurableActor {
    enum Input: String, Codable {
        /// Waits for a month.
        case travels
        /// Awaits a child, whose error refunds the charge.
        case awaitsChild
        /// Awaits a child, and pays for another courier after its error.
        case fallsBack
        /// Starts a child that is rolled back when this run ends.
        case ownsChild
        /// Owns a `consignment`, which in turn owns a `purchase`.
        case ownsGrandchild
        case ownsPurchase
        /// Performs the step `sign`, which is not retried.
        case signsAlone
        /// Owns a child, and performs the step `sign`.
        case signsAsOwner
        /// Awaits a child, and rejects its own deletion.
        case resists
    }

    struct State: DurableState { var resists: Bool = false }

    let provider: ServiceClient

    func onCreate(_ turn: inout Turn<Self>, input: Input?) { turn.state.resists = input == .resists }

    func onDestroy(_ turn: inout Turn<Self>) throws {
        if turn.state.resists { throw ActorError("resists", "the sale is under investigation") }
        turn.call(\Storefront.register, "shared") { $0.count() }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        let key: ActorKey = workflow.key
        try await workflow.charge(provider)
        switch try workflow.requiredInput {
        case .travels: break
        case .awaitsChild, .resists: try await workflow.ship()
        case .fallsBack:
            do {
                try await workflow.ship()
            } catch is ActorError {
                try await workflow.step("express") { try await provider.call("express", 0) }
            }
        case .ownsChild:
            try await workflow.start(
                "own", \Storefront.consignment, key, input: .travels, endOfParent: .cancels)
        case .ownsGrandchild:
            try await workflow.start(
                "own", \Storefront.consignment, key, input: .ownsPurchase, endOfParent: .cancels)
        case .ownsPurchase:
            try await workflow.start("own", \Storefront.purchase, key, input: .travels, endOfParent: .cancels)
        case .signsAlone: try await sign(&workflow)
        case .signsAsOwner:
            try await workflow.start(
                "own", \Storefront.consignment, key, input: .travels, endOfParent: .cancels)
            try await sign(&workflow)
        }
        try await workflow.sleep("transit", for: .days(30))
    }

    private func sign(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.step("sign", retry: .never, timeout: nil) { try await provider.call("sign", 0) }
    }
}

/// A chat whose model buys an item, and pays for another courier when that tool returns.
struct Shopper: ChatAgent {
    private struct Item: Codable, Sendable { var name: String? }

    private struct Model: ChatModel {
        func respond(to request: ModelRequest, onDelta: ModelDeltaHandler) async throws -> ModelResponse {
            let tools: [String] = ["buy", "express"]
            let round: Int = request.messages.count { $0.role == .assistant }
            guard round < tools.count else {
                return ModelResponse(message: .assistant("done"), finishReason: .stop)
            }
            let call = ToolCall(id: "\(round)", name: tools[round], arguments: "{}")
            return ModelResponse(
                message: ChatMessage(role: .assistant, parts: [.toolCall(call)]), finishReason: .toolCalls)
        }
    }

    let provider: ServiceClient

    func run(_ workflow: inout Workflow<Self>) async throws {
        let buy = Tool<Self>.workflow("buy", "") { (scope: inout Workflow<Self>, _: Item) -> Void in
            try await scope.charge(provider)
            try await scope.ship()
        }
        let express = Tool<Self>.step("express", "") { (_: Item) -> Void in
            try await provider.call("express", 0)
        }
        try await workflow.chat(model: Model(), tools: [buy, express])
    }
}

/// Counts the calls of `Sale.onDestroy`.
struct Register: DurableActor {
    struct State: DurableState { var deletions: Int = 0 }
    struct Actions: Declarations {
        let count = Action<NoInput, NoOutput> { $0.state.deletions += 1 }
    }
}

extension Workflow {
    fileprivate mutating func charge(_ provider: ServiceClient) async throws {
        try await reversible("charge", input: NoInput()) { _, _ in
            try await provider.call("charge", 0)
        } rollback: { _, _ in
            try await provider.compensate("charge", 0)
        }
    }

    fileprivate mutating func ship() async throws {
        try await start("ship", \Storefront.consignment, key, input: .travels, rollback: true)
        _ = try await awaitRun("arrival", \Storefront.consignment, key)
    }
}

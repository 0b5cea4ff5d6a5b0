import ApusAgents
import ApusBase
import ApusClient
import ApusProtocol
import ApusStorage
import Testing

@testable import ApusRuntime
@testable import ApusTesting

/// Refunds an order for each prompt "Refund", after an approval.
private struct RefundDesk: ChatAgent {
    var effects: Effects = Effects()

    func run(_ workflow: inout Workflow<Self>) async throws {
        let model = ScriptedModel {
            $0.messages.last?.text == "Refund" ? .call("refund", [:]) : .text("Done.")
        }
        let refund = Tool<Self>.workflow("refund", "", needsApproval: true) {
            [effects] (scope, _: NoInput) -> Void in
            try await scope.step("pay") { effects.perform("refund") }
        }
        try await workflow.chat(model: model, tools: [refund])
    }
}

private struct RefundOffice: Registry { var desk: RefundDesk = RefundDesk() }

@Suite("Restoring and importing a chat", .timeLimit(.minutes(5)))
private struct ChatRestoreTests {
    enum Method: CaseIterable { case importFile, restoreData, restoreDeleted }

    /// The actor's image, and its database as the only chunk of an export.
    private struct Copy {
        var chunks: [ActorImage]
        var file: Payload
    }

    private let effects = Effects()
    private let node: TestNode<RefundOffice>
    private var desk: ActorReference<RefundDesk> { node.client.desk("a") }

    init() async throws {
        node = try await TestNode(RefundOffice(desk: RefundDesk(effects: effects)), timeout: .seconds(60))
    }

    @discardableResult
    private func perform(_ operation: ActorRequest.Operation) async throws -> Payload {
        let request = ActorRequest(target: try #require(ActorAddress(path: "desk/a")), operation: operation)
        guard case .output(let output) = try await node.restartableHost.instance.host.perform(request) else {
            return .null
        }
        return output
    }

    private func makeCopy() async throws -> Copy {
        let file = try await perform(.database(DatabaseRequest(.read, Payload(#"{"offset":0}"#))))
        let bytes = try #require(file["bytes"]?.string.flatMap(Base64.decode))
        let pageBytes: Int = PageDelta.pageBytes
        let pageCount: Int = bytes.count / pageBytes
        var pages = ActorImage()
        pages.items = [.init(.page, id: PageItems.countID, body: TurnOperation.itemID(UInt64(pageCount)))]
        for index in 0..<pageCount {
            let body = Array(bytes[index * pageBytes..<(index + 1) * pageBytes])
            pages.items.append(.init(.page, id: PageItems.id(of: UInt32(index + 1)), body: body))
        }
        try await perform(.steer(Steering(.park(reason: ""))))
        var chunks: [ActorImage] = []
        for number in UInt64(0)..<2 {
            let outcome = try await perform(.steer(Steering(.readImage(piece: number))))
            var chunk = try ActorImage.decode(#require(outcome["detail"]?.string.flatMap(Base64.decode)))
            chunk.isLast = false
            chunks.append(chunk)
        }
        try await perform(.steer(Steering(.release)))
        try await node.settle()
        return Copy(chunks: chunks + [pages], file: file)
    }

    private func replace(with copy: Copy, by method: Method) async throws {
        guard method != .importFile else {
            try await perform(.database(DatabaseRequest(.replace, copy.file)))
            return
        }
        try await perform(method == .restoreData ? .steer(Steering(.park(reason: ""))) : .destroy)
        for chunk in copy.chunks {
            let piece: String = chunk.piece(for: method == .restoreData ? .data : .whole)
            var steering = Steering(.restore(piece: piece, source: "test"))
            steering.repeats = ["*"]
            try await perform(.steer(steering))
        }
        try await perform(.steer(Steering(.release)))
    }

    private func requestRefund() async throws -> Approval {
        _ = try await desk.prompt("Refund")
        try await node.settle()
        let use = try #require(try await desk.transcript(nil).first?.toolUses.first)
        return Approval(id: use.id, approved: true)
    }

    @Test(
        "D330: an executed tool call does not return with an earlier transcript", arguments: Method.allCases)
    func executedCallDoesNotReturn(method: Method) async throws {
        let approval = try await requestRefund()
        let copy = try await makeCopy()
        try await desk.approve(approval)
        try await node.settle()
        try await replace(with: copy, by: method)
        _ = try await desk.prompt("Hello")
        try await node.settle()
        await #expect(throws: (any Error).self) { try await desk.approve(approval) }
        try await node.settle()
        #expect(effects.count("refund") == 1)
        #expect(try await desk.transcript(nil).map(\.answer.status) == [.failed, .completed])
    }

    @Test("The database of a running answer is not replaced", arguments: [Method.importFile, .restoreData])
    func runningAnswerIsKept(method: Method) async throws {
        let approval = try await requestRefund()
        let copy = try await makeCopy()
        let error = await #expect(throws: ActorError.self) { try await replace(with: copy, by: method) }
        #expect(error?.message.contains("an answer is in progress") == true)
        try await perform(.steer(Steering(.release)))
        try await desk.approve(approval)
        try await node.settle()
        #expect(effects.count("refund") == 1)
    }
}

import Apus
import ApusModels
import Foundation

/// The kinds of tools that run as workflows. A history that one kind recorded cannot be replayed by another.
enum WorkflowToolKind: String, Codable, Sendable { case workflow, localAgent, remoteAgent }

/// A type-erased tool.
struct ToolFunction<Definition: DurableActor>: Sendable {
    typealias Execution =
        @Sendable (inout Workflow<Definition>, ToolCallContext<Definition>) async throws -> ToolOutput

    let definition: ToolDefinition
    /// Whether the tool runs as a workflow, whose steps are compensated if the call fails or is stopped.
    let isWorkflow: Bool
    /// The approval condition, or `nil` if no call needs approval.
    let needsApproval: (@Sendable (ToolCall) -> Bool)?
    /// The type of workflow operation that a call records in the history, under the name "tool".
    var operation: RemovedOperation = .step
    /// Whether a call runs a sub-agent, which needs a share of the budget.
    var isAgent: Bool = false
    /// Explains why no complete JSON schema could be derived from the input type. It is nil if the schema is
    /// complete.
    var schemaProblem: String?
    /// Validates the arguments of a new call. It rejects ambiguous JSON, which an approver and the tool could
    /// interpret differently.
    var validate: @Sendable (String) throws -> Void = {
        if RawJSON(parsing: $0)?.isAmbiguous == true { throw SchemaMismatch.ambiguous }
    }
    /// Decodes the arguments and returns the closure that runs the call. For step and turn tools, that
    /// closure also stores the result.
    let bind: @Sendable (ToolCall) throws -> Execution
    /// Stops the remote sub-agent after its call has failed or was stopped. It is nil for other tools.
    var endDelegation:
        (@Sendable (inout Workflow<Definition>, ToolCallContext<Definition>) async throws -> Void)?

    init<Input: Sendable>(
        _ definition: ToolDefinition, isWorkflow: Bool = false, approval: ApprovalRule<Input>,
        decode: @escaping @Sendable (ToolCall) throws -> Input,
        execute:
            @escaping @Sendable (inout Workflow<Definition>, Input, ToolCallContext<Definition>) async throws
            ->
            ToolOutput
    ) {
        self.definition = definition
        self.isWorkflow = isWorkflow
        if isWorkflow { operation = .join }
        needsApproval = approval.condition.map { condition in
            { @Sendable call in (try? decode(call)).map(condition) ?? false }
        }
        bind = { call in
            let input = try decode(call)
            return { workflow, site in try await execute(&workflow, input, site) }
        }
    }
}

/// A tool call, together with the context that the calling loop provides for running it.
struct ToolCallContext<Definition: DurableActor>: Sendable {
    let call: ToolCall
    /// The number of sub-agent calls in the same model response. They divide the remaining budget.
    let delegationCount: Int
    /// The call's place in the transcript, if it belongs to a chat.
    var key: CallKey?
    /// The tool's kind when the model called it, if recorded. It is used to detect that a deploy changed the
    /// tool.
    var workflowKind: WorkflowToolKind?
    /// The ID of the budget grant if the call delegates to another actor, and otherwise empty.
    var delegationID = ""
    /// The `UsageLedger` scope of the enclosing `generate` call. It is nil in a chat, which looks up its
    /// scope in the database.
    var usageScope: String?
    /// The origin of the prompt that is being answered, if it has one.
    var origin: PromptOrigin?
    /// Stores the result in the turn that produced it. Returns `false` if the call already has a result.
    var store: @Sendable (inout Turn<Definition>, ToolOutput) throws -> Bool = { _, _ in true }

    /// Stores the result. Throws if the call already has a result because it was stopped; the error rolls the
    /// turn back.
    func storeOrThrow(_ output: ToolOutput, in turn: inout Turn<Definition>) throws {
        guard try store(&turn, output) else { throw ToolError(ToolOutput.stopped.content) }
    }
}

/// The result of a tool call.
struct ToolOutput: Codable, Sendable {
    /// The maximum size of a result. Longer results are truncated so that they do not fill the model's
    /// context.
    static let bytesMax = 256 << 10
    /// The text that the model receives from a tool that returns `Void`.
    static let emptyText: String = "Done."
    /// Ends the error of a call whose work may remain. Stored results are recognized by this text.
    static let effectWarning: String = "The call may have had an effect."
    static let stopped = ToolOutput(
        error: "The answer was stopped before this call finished. \(effectWarning)")
    static let toolChanged: Self = ToolOutput(
        error: "The tool was changed or removed during this call. Any effects were not rolled back.")
    static let restarted = ToolOutput(
        error: "The agent was restarted before this call finished. \(effectWarning)")
    private static let unencodablePrefix: String = "The tool ran, but its result cannot be encoded as JSON"

    let content: String
    let isError: Bool
    private(set) var files: [Blob]?
    /// True if `content` is the text of an error that only the model may read.
    private(set) var isWithheld: Bool?

    /// The result as a chat's users see it.
    var publicContent: String { isWithheld == true ? "The tool failed." : content }

    init(error message: String, isPublic: Bool = true) {
        content = message.truncated(to: 8 << 10)
        isError = true
        isWithheld = isPublic ? nil : true
    }

    init(_ failure: ChatFailure, mayHaveHadEffect: Bool) {
        let text: String = mayHaveHadEffect ? failure.warningOfEffect().text : failure.text
        self.init(error: text, isPublic: failure.isPublic)
    }

    /// Converts a tool's return value. A value that cannot be encoded becomes an error result.
    init(_ value: some Encodable) {
        if let value = value as? ToolContent {
            content = value.text.truncated(to: Self.bytesMax)
            isError = false
            files = value.files.isEmpty ? nil : value.files
            return
        }
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        encoder.dateEncodingStrategy = .iso8601
        do {
            let text = try value as? String ?? String(decoding: encoder.encode(value), as: UTF8.self)
            content = text.truncated(to: Self.bytesMax)
            isError = false
        } catch {
            content = "\(Self.unencodablePrefix): \(error)"
            isError = true
            isWithheld = true
        }
    }

    /// Whether the stored text of an error result reports that the call had or may have had an effect.
    static func reportsEffect(_ text: String) -> Bool {
        text.contains(effectWarning) || text.hasPrefix(toolChanged.content)
            || text.hasPrefix(unencodablePrefix)
    }

    func result(of call: ToolCall) -> ToolResult {
        var result = ToolResult(callID: call.id, content: content, isError: isError)
        result.files = files
        return result
    }
}

extension ToolOutput: WrappedResult {
    /// Converts the result with which an operator completes a step tool.
    init(wrapping json: [UInt8]) throws {
        guard let result = RawJSON(bytes: json) else { throw ToolError("the result is not valid JSON") }
        // An operator can also copy the recorded form from the history of another call.
        let recordedNames: Set<String> = ["content", "isError", "files", "isWithheld"]
        let hasRecordedNames: Bool = result.members?.allSatisfy { recordedNames.contains($0.name) } == true
        if hasRecordedNames, let recorded = try? JSONDecoder().decode(Self.self, from: Data(json)) {
            self = recorded
        } else {
            self.init(result.isNull ? Self.emptyText : result.string ?? result.description)
        }
    }
}

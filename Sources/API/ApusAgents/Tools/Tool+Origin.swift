import Apus
import ApusModels
import ApusTracing

/// The tools whose closures also receive the ``PromptOrigin``. Outside a chat, the origin is empty.
extension Tool {
    /// A step tool that receives the caller and the metadata of the prompt.
    public static func step<Input: Codable & Sendable, Output: Encodable & SendableMetatype>(
        _ name: String, _ description: String, needsApproval: ApprovalRule<Input> = false,
        retry: RetryPolicy = .upTo(3), timeout: Duration? = .seconds(30),
        _ body: @escaping @Sendable (Input, PromptOrigin) async throws -> Output
    ) -> Tool {
        typedTool(name, description, needsApproval) { workflow, input, site in
            try await workflow.runToolStep(site, retry, timeout) {
                ToolOutput(try await body(input, site.origin ?? PromptOrigin()))
            }
        }
    }

    /// A step tool that receives the caller and the metadata of the prompt, and has no result.
    public static func step<Input: Codable & Sendable>(
        _ name: String, _ description: String, needsApproval: ApprovalRule<Input> = false,
        retry: RetryPolicy = .upTo(3), timeout: Duration? = .seconds(30),
        _ body: @escaping @Sendable (Input, PromptOrigin) async throws -> Void
    ) -> Tool {
        step(name, description, needsApproval: needsApproval, retry: retry, timeout: timeout) {
            (input: Input, origin: PromptOrigin) -> String in
            try await body(input, origin)
            return emptyResult
        }
    }

    /// A turn tool that receives the caller and the metadata of the prompt.
    public static func turn<Input: Codable & Sendable, Output: Encodable & SendableMetatype>(
        _ name: String, _ description: String, needsApproval: ApprovalRule<Input> = false,
        _ body: @escaping @Sendable (inout Turn<Definition>, Input, PromptOrigin) throws -> Output
    ) -> Tool {
        typedTool(name, description, needsApproval, operation: .turn) { workflow, input, site in
            try await ToolTask.$isInTool.withValue(true) {
                try await workflow.turn("tool") { turn -> ToolOutput in
                    let value = try TraceSpan.startToolCall(site.call).enclosingTurn {
                        try body(&turn, input, site.origin ?? PromptOrigin())
                    }
                    let output = ToolOutput(value)
                    try site.storeOrThrow(output, in: &turn)
                    return output
                }
            }
        }
    }

    /// A turn tool that receives the caller and the metadata of the prompt, and has no result.
    public static func turn<Input: Codable & Sendable>(
        _ name: String, _ description: String, needsApproval: ApprovalRule<Input> = false,
        _ body: @escaping @Sendable (inout Turn<Definition>, Input, PromptOrigin) throws -> Void
    ) -> Tool {
        turn(name, description, needsApproval: needsApproval) {
            (turn, input: Input, origin: PromptOrigin) -> String in
            try body(&turn, input, origin)
            return emptyResult
        }
    }

    /// A workflow tool that receives the caller and the metadata of the prompt.
    public static func workflow<Input: Codable & Sendable, Output: Encodable & SendableMetatype>(
        _ name: String, _ description: String, needsApproval: ApprovalRule<Input> = false,
        _ body: @escaping @Sendable (inout Workflow<Definition>, Input, PromptOrigin) async throws -> Output
    ) -> Tool {
        typedTool(name, description, needsApproval, operation: .join) { workflow, input, site in
            try await workflow.runToolBranch(name, site, warnsOfEffects: true) {
                try await body(&$0, input, site.origin ?? PromptOrigin())
            }
        }
    }

    /// A workflow tool that receives the caller and the metadata of the prompt, and has no result.
    @_disfavoredOverload  // Otherwise a returned step can resolve to its form without a result.
    public static func workflow<Input: Codable & Sendable>(
        _ name: String, _ description: String, needsApproval: ApprovalRule<Input> = false,
        _ body: @escaping @Sendable (inout Workflow<Definition>, Input, PromptOrigin) async throws -> Void
    ) -> Tool {
        workflow(name, description, needsApproval: needsApproval) {
            (scope, input: Input, origin: PromptOrigin) -> String in
            try await body(&scope, input, origin)
            return emptyResult
        }
    }
}

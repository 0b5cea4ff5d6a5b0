import Apus
import ApusModels
import ApusProviders

extension Tool {
    /// Offers the tools of an MCP server to the model. The tools are listed in a step at the start of each
    /// answer, and each call runs as a step.
    /// - Parameters:
    ///   - name: A prefix for the tool names. The model sees each tool as `NAME_TOOL`.
    ///   - client: The client for the server. Create it once and share it.
    ///   - isIncluded: Selects the tools to offer to the model.
    ///   - needsApproval: Selects the tools whose calls need approval.
    ///   - retry: Applies to connection errors and to statuses such as 503. A retry can run a tool twice, so
    ///     by default only read-only tools are retried, up to three times.
    ///   - timeout: The time limit of one attempt.
    public static func mcp(
        _ name: String, _ client: MCPClient,
        including isIncluded: @escaping @Sendable (MCPTool) -> Bool = { _ in true },
        needsApproval: ApprovalRule<MCPTool> = false, retry: RetryPolicy? = nil,
        timeout: Duration? = .seconds(30)
    ) -> Tool {
        set(name) {
            try await client.listTools().filter(isIncluded)
        } tools: { listing in
            zip(listing, MCPTool.definitions(of: listing, prefix: name + "_")).map { tool, definition in
                let rule: ApprovalRule<ToolCall> = needsApproval.condition?(tool) == true ? true : false
                let policy: RetryPolicy = retry ?? (tool.isReadOnly ? .upTo(3) : .never)
                return untypedStep(definition, rule, policy, timeout) { call in
                    let result = try await client.call(
                        tool, arguments: RawJSON(parsing: call.arguments) ?? [:])
                    guard !result.isError else { throw ToolError(result.modelText) }
                    var content = ToolContent(result.modelText, files: [])
                    for file in result.files.prefix(ModelRequest.filesMax) {
                        // Ignore storage errors: the tool has already run, so the call must not fail now.
                        let blob = try? await StepAttempt.current?.blobs.store(
                            file.bytes, contentType: file.contentType)
                        if let blob { content.files.append(blob) }
                    }
                    if content.files.count < result.files.count {
                        content.text += "\n[Some files could not be stored.]"
                    }
                    return ToolOutput(content)
                }
            }
        }
    }
}

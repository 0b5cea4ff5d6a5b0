import Apus
import ApusModels
import ApusProviders

extension Tool {
    /// The tools of an MCP server. The listing at the start of each answer is a step, and so is each call.
    /// - Parameters:
    ///   - name: Identifies the server. The model sees each tool as `NAME_TOOL`.
    ///   - client: The client for the server. Create it once and share it.
    ///   - isIncluded: Selects the tools to offer to the model.
    ///   - needsApproval: Which tools wait for approval.
    ///   - retry: Applies to connection errors and to statuses such as 503. A retry can run a tool twice.
    ///   - timeout: The time limit of one attempt.
    public static func mcp(
        _ name: String, _ client: MCPClient,
        including isIncluded: @escaping @Sendable (MCPTool) -> Bool = { _ in true },
        needsApproval: ApprovalRule<MCPTool> = false, retry: RetryPolicy = .upTo(3),
        timeout: Duration? = .seconds(30)
    ) -> Tool {
        set(name) {
            try await client.listTools().filter(isIncluded)
        } tools: { listing in
            zip(listing, MCPTool.definitions(of: listing, prefix: name + "_")).map { tool, definition in
                let rule: ApprovalRule<ToolCall> = needsApproval.condition?(tool) == true ? true : false
                return untypedStep(definition, rule, retry, timeout) { call in
                    let result = try await client.call(
                        tool, arguments: RawJSON(parsing: call.arguments) ?? [:])
                    guard !result.isError else { throw ToolError(result.modelText) }
                    var content = ToolContent(result.modelText, files: [])
                    for file in result.files.prefix(ModelRequest.filesMax) {
                        // The call has had its effect, so it must succeed even if a file cannot be stored.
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

/// A kind that describes its operations to the models that use them as MCP tools.
///
/// ```swift
/// extension Order: MCPDescribed {
///     var toolDescriptions: [String: String] {
///         ["run": "Charges and ships an order.", "refund": "Refunds an amount in cents."]
///     }
/// }
/// ```
public protocol MCPDescribed {
    /// The tool descriptions, keyed by action or queue name. The key `run` describes the workflow.
    var toolDescriptions: [String: String] { get }
}

import Apus

/// A tool's result that shows images or other files to the model.
///
/// ```swift
/// .turn("showReceipt", "Show the receipt") { (turn, _: NoInput) in
///     ToolContent("The scanned receipt", files: [turn.state.receipt])
/// }
/// ```
public struct ToolContent: Hashable, Codable, Sendable {
    /// The text that precedes the files.
    public var text: String
    /// The files, which can be blobs of any actor.
    public var files: [Blob]

    /// Creates a result from text and files.
    public init(_ text: String, files: [Blob]) {
        self.text = text
        self.files = files
    }
}

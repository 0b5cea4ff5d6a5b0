import ClientProtocol
import StreamCore

/// The events of a durable stream, up to and including its final event.
///
/// Each iteration is a separate reader, which ends when you leave the loop or cancel the task.
///
/// ```swift
/// for try await event in writer.read(Writer.story) {
///     if let word = event.value { print(word) }
/// }
/// ```
public struct StreamEvents<Value: Codable & Sendable>: AsyncSequence, Sendable {
    /// Returns the JSON of the next event, or nil after the last event.
    package typealias Next = () async throws -> Payload?

    private let open: @Sendable () -> Next

    package init(_ open: @escaping @Sendable () -> Next) { self.open = open }

    public struct AsyncIterator: AsyncIteratorProtocol {
        fileprivate let source: Next

        public mutating func next() async throws -> StreamEvent<Value>? {
            while let json = try await source() {
                guard let entry = try StreamEntry.parse(json.bytes) else { continue }
                return try entry.map { try PayloadCoding.decode(Value.self, from: $0) }
            }
            return nil
        }
    }

    public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(source: open()) }

    /// Waits for the end of the stream and returns all events.
    public func contents() async throws -> StreamContents<Value> {
        var contents = StreamContents<Value>()
        for try await event in self { contents.events.append(event) }
        return contents
    }
}

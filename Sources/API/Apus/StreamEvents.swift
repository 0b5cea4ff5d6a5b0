import ApusActorCore
import ApusProtocol

/// The events of a durable stream, up to and including its final event.
///
/// Each iteration is a separate reader, which ends when you leave the loop or cancel the task.
///
/// ```swift
/// for try await event in writer.events(of: Writer.story) {
///     if let word = event.value { print(word) }
/// }
/// ```
public struct StreamEvents<Value: Codable & Sendable>: AsyncSequence, Sendable {
    /// Returns the JSON of the next event, or nil after the last event.
    package typealias NextEvent = () async throws -> Payload?

    private let open: @Sendable () -> NextEvent

    package init(_ open: @escaping @Sendable () -> NextEvent) { self.open = open }

    /// Holds the `NextEvent` closure. Swift wraps a bare closure in another thunk each time it passes through
    /// generic code such as `take`, which would make each event slower than the previous one.
    fileprivate struct Source {
        let next: NextEvent
    }

    public struct AsyncIterator: AsyncIteratorProtocol {
        fileprivate var source: Source?

        public mutating func next() async throws -> StreamEvent<Value>? {
            // Take the source, and put it back only if more events follow. Releasing it ends the request.
            guard let current = source.take() else { return nil }
            while let json = try await current.next() {
                guard let entry = try StreamEntry.parse(json.bytes) else { continue }
                let event = try entry.map { try PayloadCoding.decode(Value.self, from: $0) }
                if !event.isEnd { source = current }
                return event
            }
            return nil
        }
    }

    public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(source: Source(next: open())) }

    /// Waits for the end of the stream and returns all events.
    public func contents() async throws -> StreamContents<Value> {
        var contents = StreamContents<Value>()
        for try await event in self { contents.events.append(event) }
        return contents
    }
}

import Apus
import ApusBase

/// Finds the queue that keeps the messages without attempts left. A queue that declares none has a default
/// one, whose name is its own with a suffix.
struct DeadLetterQueues {
    static let defaultRetention: Duration = .days(30)
    private static let suffix: String = ":failed"

    let kind: any ActorKindDefinition

    func queue(for source: String) -> String {
        let source = kind.storedNames.queue(source)
        return kind.queues[source]?.rules.deadLetterQueue ?? source + Self.suffix
    }

    /// Returns the queue whose default dead-letter queue is `name`, or nil if `name` is another queue.
    func source(ofDefault name: String) -> String? {
        guard name.hasSuffix(Self.suffix), kind.queues[kind.storedNames.queue(name)] == nil else {
            return nil
        }
        return kind.storedNames.queue(String(name.dropLast(Self.suffix.count)))
    }

    /// Returns the declared queues whose dead letters a queue receives.
    func sources(of name: String) -> [String: QueueRules] {
        let defaultSource = source(ofDefault: name)
        return kind.queues.mapValues(\.rules).filter {
            $0.key == defaultSource || $0.value.deadLetterQueue == name
        }
    }

    func contains(_ name: String) -> Bool {
        let name = kind.storedNames.queue(name)
        return source(ofDefault: name) != nil
            || kind.queues.values.contains { $0.rules.deadLetterQueue == name }
    }
}

extension ActorKindDefinition {
    var deadLetters: DeadLetterQueues { DeadLetterQueues(kind: self) }
}

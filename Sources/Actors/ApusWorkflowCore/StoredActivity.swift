/// A running step or a wait, decoded from a run record.
///
/// The released formats store an activity only as a phrase, so the phrases are part of those formats. Base
/// decisions on this type, never on the phrase.
package enum StoredActivity: Hashable, Sendable {
    case step(path: String, attempt: UInt64)
    case retry
    case timer
    case condition
    case message(queues: [String])
    /// The response of another actor, or the end of its run.
    case response(target: String)
    /// Space for a message to another actor.
    case queueSpace(target: String)
    /// A free worker for a remote step.
    case worker
    /// The result of a remote step that a worker is running.
    case job
    /// Free capacity for a step on the node.
    case capacity
    case limit
    /// The phrase was truncated, or no release wrote it.
    case unknown

    /// The activities that the start of their phrase identifies. Releases up to 0.2 wrote "its time".
    private static let prefixes: KeyValuePairs<String, StoredActivity> = [
        "a timer": .timer, "its time": .timer, "the next attempt of ": .retry, "the condition ": .condition,
        "a worker of task ": .worker, "worker ": .job, "free capacity ": .capacity, "a slot of ": .limit,
    ]

    fileprivate init(_ phrase: Phrase, isComplete: Bool = true) {
        if let known = Self.prefixes.first(where: { phrase.after($0.key) != nil }) {
            self = known.value
        } else if !isComplete {
            self = .unknown
        } else if let list = phrase.after("a message in ") {
            let names: [Phrase] = list.after("\"")?.before("\"")?.split(at: "\" or \"") ?? []
            self = .message(queues: names.map(\.text))
        } else if let target = phrase.after("the answer of ") {
            self = .response(target: target.text)
        } else if let target = phrase.after("room for a message to ") {
            self = .queueSpace(target: target.text)
        } else {
            self = Self.step(in: phrase) ?? .unknown
        }
    }

    private static func step(in phrase: Phrase) -> StoredActivity? {
        let separator = "\", attempt "
        guard let rest = phrase.after("step \""), let number = rest.split(at: separator).last?.text,
            let attempt = UInt64(number), let path = rest.before(separator + number)
        else { return nil }
        return .step(path: path.text, attempt: attempt)
    }
}

extension RunRecord {
    /// The run's main activity, or `nil` if it has none. The detail of a suspended run is a reason instead.
    package var activity: StoredActivity? {
        detail.isEmpty || status.isSuspended ? nil : StoredActivity(Phrase(detail))
    }
}

extension RunDiagnosis {
    /// The activity of each element of `waits`, with the path of a wait if the record shows it unambiguously.
    package var activities: [(activity: StoredActivity, path: String?)] {
        waits.map { text in
            let phrase = Phrase(text)
            // Truncation keeps whole scalars, so it can leave three bytes unused.
            let isComplete: Bool = text.utf8.count < Self.textBytesMax - 3
            let parts: [Phrase] = phrase.split(at: " at \"")
            if isComplete, parts.count == 2, let path = parts[1].before("\"") {
                return (StoredActivity(parts[0]), path.text)
            }
            return (StoredActivity(phrase, isComplete: isComplete && parts.count <= 2), nil)
        }
    }
}

extension CommandRecord {
    /// The path to which a rewind returned, which the released formats store only within `outcome`.
    package var rewindTarget: String? {
        guard command == "rewind" else { return nil }
        let phrase = Phrase(outcome)
        let quoted =
            phrase.after("the run was rewound to \"") ?? phrase.after("the run will be rewound to \"")
        guard let quoted else { return nil }
        let clauses: [Phrase] = quoted.split(at: "\"; ")
        return clauses.count > 1 ? clauses[0].text : quoted.before("\"")?.text
    }
}

/// Text that is compared by its bytes, because a name can start with a mark that combines with a quote.
private struct Phrase {
    let bytes: ArraySlice<UInt8>

    var text: String { String(decoding: bytes, as: UTF8.self) }

    func after(_ prefix: String) -> Phrase? {
        bytes.starts(with: prefix.utf8) ? Phrase(bytes: bytes.dropFirst(prefix.utf8.count)) : nil
    }

    func before(_ suffix: String) -> Phrase? {
        let count: Int = suffix.utf8.count
        return bytes.suffix(count).elementsEqual(suffix.utf8) ? Phrase(bytes: bytes.dropLast(count)) : nil
    }

    func split(at separator: String) -> [Phrase] {
        let first: UInt8? = separator.utf8.first
        var parts: [Phrase] = []
        var start: Int = bytes.startIndex
        for index in bytes.indices where index >= start && bytes[index] == first {
            guard bytes[index...].starts(with: separator.utf8) else { continue }
            parts.append(Phrase(bytes: bytes[start..<index]))
            start = index + separator.utf8.count
        }
        return parts + [Phrase(bytes: bytes[start...])]
    }
}

extension Phrase {
    init(_ text: String) { self.init(bytes: ArraySlice(text.utf8)) }
}

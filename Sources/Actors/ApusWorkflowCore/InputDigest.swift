import ApusBase

/// A hash of the input and the messages that a run has received so far.
///
/// Idempotency keys and random numbers include it. After a restore, a run can reach the same path a second
/// time with a different message; the digest then gives that work a different key.
package struct InputDigest: Hashable, Sendable {
    package let rawValue: UInt64

    package init(rawValue: UInt64) { self.rawValue = rawValue }

    /// The digest of no input. It produces the same idempotency keys as format versions 1 and 2.
    package static let empty = InputDigest(rawValue: 0)

    /// Returns the digest extended by one more input.
    package func adding(_ bytes: [UInt8]) -> InputDigest {
        InputDigest(rawValue: max(1, XXH64.hash(bytes, seed: rawValue)))
    }

    /// Appends this digest to the bytes that identify a run. An empty digest appends nothing.
    package func qualifying(_ runName: [UInt8]) -> [UInt8] {
        self == .empty ? runName : runName + Array("input".utf8) + bytes
    }

    var bytes: [UInt8] { withUnsafeBytes(of: rawValue.littleEndian) { Array($0) } }
}

/// Tracks the input digest of each branch. History entries store the digest, so that a replay can restore it
/// after the messages themselves have been pruned.
extension WorkflowCore {
    /// Returns the current digest of a branch.
    package func inputDigest(in branch: Node) -> InputDigest { progress(of: branch.index).inputDigest }

    /// Returns the input digest from which a step's or compensation's idempotency key is derived.
    package func inputDigest(ofStep node: Node) -> InputDigest {
        items[Int(node.index)].entry?.inputDigest ?? inputDigest(in: branch(of: node))
    }

    /// Mixes received messages into the digest of the branch that contains `node`. Call this before recording
    /// them.
    package mutating func addToDigest(_ messages: [TakenMessage], at node: Node) {
        let digest = messages.reduce(inputDigest(in: branch(of: node))) { digest, message in
            digest.adding(InputDigest(rawValue: message.keyHash).bytes + message.queue.utf8).adding(
                message.body)
        }
        setInputDigest(digest, at: node.index)
    }

    /// Replaces the digest of the branch that contains `scope` with `new`, provided that it currently equals
    /// `old`. Every replay must make the same call.
    package mutating func replaceInputDigest(_ old: InputDigest, by new: InputDigest, in scope: Node) {
        if inputDigest(in: branch(of: scope)) == old { setInputDigest(new, at: scope.index) }
    }

    /// Mixes the digests of a fork's finished branches into the digest of the enclosing branch.
    package mutating func addToDigest(branches: [Node], at fork: Node) {
        let before = inputDigest(in: branch(of: fork))
        let changed = branches.map(inputDigest(in:)).filter { $0 != before }
        setInputDigest(changed.reduce(before) { $0.adding($1.bytes) }, at: fork.index)
    }

    /// The digest to store in an operation's entry.
    func inputDigest(toRecord kind: OperationKind, at node: Node) -> InputDigest {
        switch kind {
        case .step: inputDigest(ofStep: node)
        case .rollback, .iteration:
            items[Int(items[Int(node.index)].parent)].entry?.inputDigest ?? .empty
        case .next, .loop, .join, .race, .attempt: inputDigest(in: branch(of: node))
        default: .empty
        }
    }

    /// Restores the digest when a replay passes an entry that can change it.
    mutating func restoreInputDigest(from entry: HistoryEntry, at index: Int32) {
        let kind = entry.operation.kind
        guard kind == .next || kind == .iteration || kind.isScope else { return }
        setInputDigest(entry.inputDigest, at: index)
    }

    private mutating func setInputDigest(_ digest: InputDigest, at index: Int32) {
        let branch = items[Int(index)].branch
        if branch == 0 {
            rootProgress.inputDigest = digest
        } else {
            branches[branch]?.inputDigest = digest
        }
    }
}

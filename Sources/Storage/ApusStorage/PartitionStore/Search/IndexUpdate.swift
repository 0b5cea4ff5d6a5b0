import ApusBase
import ApusWorkflowCore

/// The terms that one transaction deletes from and inserts into the search index.
///
/// A change that affects only unindexed data, such as an actor's state, does not access the index.
struct IndexUpdate {
    private let table: SearchTable
    private var deletedTerms: [[UInt8]] = []
    private var insertedTerms: [(term: [UInt8], actor: ActorID)] = []
    /// Actors whose queues may have become empty or non-empty.
    private var changedQueues: [(term: [UInt8], actor: ActorID)] = []
    /// Actors whose `.attention` items may have changed. `write()` indexes the items after they have been
    /// stored.
    private var attentionChanges: [(terms: IndexTerms, actor: ActorID)] = []
    /// The amounts by which this update changes the partition's actor counts.
    private(set) var countDeltas = IndexCounts()

    init(_ table: SearchTable) { self.table = table }

    /// Computes the index changes for one actor. Call this before `change` is written, because it reads the
    /// actor's old values.
    mutating func add(_ change: TurnCoalescer.Change) throws(SQLiteError) {
        if let (address, time) = change.creation {
            guard !change.isDestroyed else { return }
            let terms = IndexTerms(kind: address.kind.name, key: KeyCoding.encode(address.key))
            let row = SearchTable.Row(
                terms: terms, createdAt: time, run: change.run,
                attributes: change.attributes)
            if change.touches(.attention) { attentionChanges.append((terms, change.id)) }
            return insert(row, of: change.id, mayHaveMessages: change.touches(.message))
        }
        let hasRun = change.isDestroyed || change.run != nil
        let hasAttributes = change.isDestroyed || change.touches(.attributes)
        let hasQueues = change.isDestroyed || change.touches(.message)
        let hasAttention = change.isDestroyed || change.touches(.attention)
        guard hasRun || hasAttributes || hasQueues || hasAttention,
            let row = try table.row(of: change.id, withRun: hasRun, withAttributes: hasAttributes)
        else { return }
        if hasRun {
            let new = change.isDestroyed ? nil : RunFacts(stored: change.run, createdAt: row.createdAt)
            replace(RunFacts(stored: row.run, createdAt: row.createdAt), with: new, row, change.id)
        }
        if hasAttributes {
            replace(row.attributes, with: change.attributes, row, change.id)
        }
        if hasAttention {
            deletedTerms += try table.attentionItems(of: change.id).map(row.terms.attentionTerm)
            if !change.isDestroyed { attentionChanges.append((row.terms, change.id)) }
        }
        if hasQueues { changedQueues.append((row.terms.queuedTerm, change.id)) }
    }

    /// Indexes an actor that is already stored. Used when the index is first built.
    mutating func add(existing actor: ActorID) throws(SQLiteError) {
        guard let row = try table.row(of: actor, withRun: true, withAttributes: true) else { return }
        insert(row, of: actor, mayHaveMessages: true)
        attentionChanges.append((row.terms, actor))
    }

    /// Writes the collected terms. Call it after writing the changes to the other tables.
    mutating func write() throws(SQLiteError) {
        for (terms, actor) in attentionChanges {
            insertedTerms += try table.attentionItems(of: actor).map { (terms.attentionTerm($0), actor) }
        }
        for queue in changedQueues {
            if try table.hasMessages(queue.actor) {
                insertedTerms.append(queue)
            } else {
                deletedTerms.append(queue.term)
            }
        }
        if !deletedTerms.isEmpty || !insertedTerms.isEmpty {
            try table.write(deleting: deletedTerms, inserting: insertedTerms)
        }
    }

    private mutating func insert(_ row: SearchTable.Row, of actor: ActorID, mayHaveMessages: Bool) {
        replace(nil, with: RunFacts(stored: row.run, createdAt: row.createdAt), row, actor)
        if row.attributes != nil { replace(nil, with: row.attributes, row, actor) }
        if mayHaveMessages { changedQueues.append((row.terms.queuedTerm, actor)) }
    }

    private mutating func replace(
        _ old: RunFacts?, with new: RunFacts?, _ row: SearchTable.Row, _ id: ActorID
    ) {
        let before = row.terms.runTerms(old, createdAt: row.createdAt)
        replace(terms: before, with: row.terms.runTerms(new, createdAt: row.createdAt), id)
        guard old?.status != new?.status else { return }
        countDeltas.add(-1, status: old?.status, of: row.terms.kind)
        countDeltas.add(1, status: new?.status, of: row.terms.kind)
    }

    private mutating func replace(_ old: [UInt8]?, with new: [UInt8]?, _ row: SearchTable.Row, _ id: ActorID)
    {
        let old = old.flatMap { try? AttributeRecord.decode($0) }
        let new = new.flatMap { try? AttributeRecord.decode($0) }
        replace(
            terms: row.terms.attributeTerms(old, excluding: new),
            with: row.terms.attributeTerms(new, excluding: old), id)
        guard old?.signature != new?.signature else { return }
        countDeltas.add(-1, signature: old?.signature, of: row.terms.kind)
        countDeltas.add(1, signature: new?.signature, of: row.terms.kind)
    }

    private mutating func replace(terms old: [[UInt8]], with new: [[UInt8]], _ id: ActorID) {
        // Compare short lists directly, because building sets is faster only for long lists.
        if old.count * new.count <= 64 {
            deletedTerms += old.filter { !new.contains($0) }
            for term in new where !old.contains(term) { insertedTerms.append((term, id)) }
        } else {
            deletedTerms += Set(old).subtracting(new)
            for term in Set(new).subtracting(old) { insertedTerms.append((term, id)) }
        }
    }
}

extension TurnCoalescer.Change {
    fileprivate var attributes: [UInt8]? {
        items[ItemWrites.Key(space: .attributes, id: AttributeRecord.itemID[...])]?.body.map { Array($0) }
    }
}

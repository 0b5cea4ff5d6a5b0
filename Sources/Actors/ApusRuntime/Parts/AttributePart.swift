import Apus
import ApusActorData
import ApusBase
import ApusStorage
import ApusWorkflowCore
import Logging

/// Stores an actor's search attributes and the reasons why it needs an operator's attention. Both are written
/// in the record of the turn that changes them.
final class AttributePart: ActorPart {
    /// The encoded `AttributeRecord` as it is stored.
    private var storedRecord: [UInt8]?
    /// The stored reasons for attention, or nil until a turn of this activation has reported them.
    private(set) var attention: Set<AttentionReason>?
    /// The chat's reasons from earlier activations, or nil until a description has read them.
    private var earlierChatReasons: Set<AttentionReason>?

    var record: AttributeRecord? { storedRecord.flatMap { try? AttributeRecord.decode($0) } }

    static func operation(_ record: [UInt8]?) -> TurnOperation {
        record.map { .put(.attributes, id: AttributeRecord.itemID, $0) }
            ?? .delete(.attributes, id: AttributeRecord.itemID)
    }

    /// Loads the stored attributes even if the kind declares none, so that `refresh` can delete them. During
    /// a rolling deploy, a node whose code declares attributes would otherwise trust stale values.
    func restore(_ host: any PartHost) throws {
        storedRecord = try host.storage.item(AttributeRecord.itemID, in: .attributes)
    }

    /// Derives the attributes again if the stored values came from a different schema. Runs user code.
    /// - Returns: whether an operation was added to the next record.
    @discardableResult
    func refresh(_ host: any TurnHost, hasNewState: Bool = false) -> Bool {
        let schema = host.kind.attributeSchema
        // Do not recompute the attributes if that code has already trapped on this state, so that the actor
        // can still be loaded and repaired.
        if record?.signature == schema.trapSignature, !hasNewState { return false }
        guard hasNewState || record?.signature != (schema.isEmpty ? nil : schema.signature) else {
            return false
        }
        storedRecord = host.runUserCode(.state) {
            try? host.kind.attributes(ofState: host.instance.encodedState)
        }
        host.addToCommit([Self.operation(storedRecord)])
        return true
    }

    /// Returns the reasons that the actor's chat has reported. After a failed read, the result is empty.
    func chatReasons(_ host: any PartHost) -> Set<AttentionReason> {
        if let known = attention ?? earlierChatReasons { return known }
        earlierChatReasons = try? host.storage.attentionReasons().intersection(AttentionReason.chatReasons)
        return earlierChatReasons ?? []
    }

    /// Reports values that were set aside outside a turn: by a migration, or before format version 5.
    func reviewSetAsideValues(_ host: any TurnHost) throws {
        guard SetAsideValues.exist(in: host.instance.encodedState),
            try host.storage.item(AttentionReason.setAsideValues.itemID, in: .attention) == nil
        else { return }
        host.addToCommit(reportSetAsideValues(true, host))
    }

    private func reportSetAsideValues(_ exist: Bool, _ host: any PartHost) -> [TurnOperation] {
        if exist {
            host.logger.warning(
                """
                \(host.address): stored properties that State does not read were set aside, because their \
                objects changed or moved; see "\(SetAsideValues.name)" in the actor's state
                """)
        }
        let id = AttentionReason.setAsideValues.itemID
        return [exist ? .put(.attention, id: id, AttentionReason.itemValue) : .delete(.attention, id: id)]
    }

    func byteCount(of effects: TurnEffects, _ host: any TurnHost) -> Int {
        effects.attributes.map { 32 + $0.count } ?? 0
    }

    /// Stores changed attributes.
    func apply(_ effects: TurnEffects, to turn: inout RecordableTurn, _ host: any TurnHost) {
        if let exist = effects.hasSetAsideValues { turn.operations += reportSetAsideValues(exist, host) }
        if let reasons = effects.attention {
            for reason in AttentionReason.chatReasons
            where reasons.contains(reason) != attention?.contains(reason) {
                turn.operations.append(
                    reasons.contains(reason)
                        ? .put(.attention, id: reason.itemID, AttentionReason.itemValue)
                        : .delete(.attention, id: reason.itemID))
            }
            attention = reasons
        }
        guard let new = effects.attributes, new != storedRecord else { return }
        storedRecord = new
        turn.operations.append(Self.operation(new))
    }

    static func expiryBlocker(on actor: DescribedActor) throws -> ExpiryBlocker? {
        if try actor.kind.retention.deletesAwaitingApproval { return nil }
        return try awaitsApproval(actor) ? ExpiryBlocker(.approval) : nil
    }

    static func awaitsApproval(_ actor: DescribedActor) throws -> Bool {
        guard try actor.runRecord()?.status == .waiting else { return false }
        let reported: Bool? = actor.liveActor?.parts.attributes.attention?.contains(.approval)
        let id: [UInt8] = AttentionReason.approval.itemID
        return try reported ?? (actor.storage.item(id, in: .attention) != nil)
    }
}

extension HostStore {
    /// The encoded `AttributeRecord` of a stored actor.
    func attributeItem(of actor: ActorID, in partition: PartitionID) throws(StoreError) -> [UInt8]? {
        try item(AttributeRecord.itemID, of: actor, in: partition, space: .attributes)
    }
}

import ApusBase
import Foundation
import FuzzTargets
import Testing

@Suite("Every decoder withstands seeded mutations")
struct FuzzTests {
    static let mutationCount = 4000

    @Test("Every fuzz target handles mutated inputs", arguments: FuzzTarget.all.map(\.name))
    func targetHandlesMutatedInputs(name: String) throws {
        let target = try #require(FuzzTarget.all.first { $0.name == name })
        var random = SplitMix64(seed: name.utf8.reduce(0) { $0 &* 31 &+ UInt64($1) })
        for input in target.corpus { #expect(target.body(input) == nil, "\(name): \(input)") }
        for _ in 0..<Self.mutationCount {
            let input = mutated(target.corpus, using: &random)
            if let complaint = target.body(input) { Issue.record("\(name): \(complaint), for \(input)") }
        }
    }

    /// Maps each file that decodes bytes to a target that covers it.
    static let targetsByFile = [
        "ApusBase/ByteCoding/ByteReader": "TurnBody",
        "ApusBase/ByteCoding/Records/AttributeRecord": "AttributeRecord",
        "ApusBase/ByteCoding/Records/AttributeValue": "AttributeRecord",
        "ApusProtocol/Search/ActorSearch": "PeerCall",
        "ApusProtocol/Search/SearchResult": "SearchResult",
        "ApusWorkflowCore/Run/RunDiagnosis": "RunRecord",
        "ApusBase/ByteCoding/Records/JournalRecord": "JournalRecord",
        "ApusBase/ByteCoding/Records/JournalRecord+Header": "JournalRecord",
        "ApusReplicationCore/ReplicationFrame": "ReplicationFrame",
        "ApusReplicationCore/Snapshot/SnapshotHeader": "SnapshotMessage",
        "ApusReplicationCore/Snapshot/SnapshotMessage": "SnapshotMessage",
        "ApusClusterCore/Gossip/SwimMessage+Coding": "GossipMessage",
        "ApusClusterCore/MeshProtocol/HandshakeRejection": "MeshHandshake",
        "ApusClusterCore/MeshProtocol/Handshake": "MeshHandshake",
        "ApusClusterCore/MeshProtocol/Hello": "MeshHandshake",
        "ApusMesh/Transport/Certificates/JoinExchange": "JoinExchange",
        "ApusClusterCore/Comparison/ComparisonMessage": "ComparisonMessage",
        "ApusStorage/PartitionStore/Formats/ContentCursor": "ContentCursor",
        "ApusStorage/PartitionStore/Formats/ScanPosition": "ScanPosition",
        "ApusStorage/PartitionStore/Formats/StopRecord": "StopRecord",
        "ApusStorage/PartitionStore/Formats/SavedLedger": "SavedLedger",
        "ApusStorage/PartitionStore/Salvage/RawTrees": "SalvagedTree",
        "ApusCluster/PeerCall": "PeerCall",
        "ApusCluster/PeerCall+Coding": "PeerAnswer",
        "ApusCluster/PeerExchange": "PeerCall",
        "ApusClusterCore/Placement/FormatStatus": "FormatStatus",
        "ApusCluster/MessageBatchFrame": "MessageBatchFrame",
        "ApusMesh/Membership/Files/MembershipFile": "MembershipFile",
        "ApusMesh/Membership/Files/PeersFile": "PeersFile",
        "ApusMesh/Membership/Files/JoinTokenTable+Coding": "TokenBook",
        "ApusMesh/Membership/Files/JoinDetails": "JoinDetails",
        "ApusClusterCore/Placement/AuditEntry": "ClusterState",
        "ApusClusterCore/Placement/WireValue": "ClusterState",
        "ApusClusterCore/Placement/Revision": "ClusterState",
        "ApusClusterCore/Placement/ClusterMap+Coding": "ClusterState",
        "ApusClusterCore/Placement/ClusterConstants": "ClusterState",
        "Apus/Blobs/Charset": "FormParts",
        "Apus/PayloadCoding+Faults": "DatedInput",
        "ApusClusterCore/Placement/Bootstrap": "MapUpdate",
        "ApusClusterCore/Placement/ShareHolders": "MapUpdate",
        "ApusClusterCore/Placement/MapDelta": "MapUpdate",
        "ApusClusterCore/Placement/Command+Coding": "ClusterEntry",
        "ApusClusterCore/Placement/NodeState": "ClusterState",
        "ApusClusterCore/Placement/ClusterState+Coding": "ClusterState",
        "ApusClusterCore/Placement/Handover": "Handovers",
        "ApusClusterCore/Placement/PartitionState": "ClusterState",
        "ApusClusterCore/Consensus/Raft+DiskCoding": "RaftDisk",
        "ApusClusterCore/Consensus/Raft+MessageCoding": "RaftMessage",
        "ApusMesh/ConsensusStore/Seal": "ConsensusSeal",
        "ApusClusterCore/Control/ControlMessage+Coding": "ControlReply",
        "ApusClusterCore/Placement/Outcome+Coding": "ControlReply",
        "ApusClusterCore/Consensus/Raft+RejectionCoding": "ControlReply",
        "ApusClusterCore/Control/Heartbeat": "ControlRequest",
        "ApusBase/ByteCoding/Records/TurnOperation": "TurnBody",
        "ApusBase/ByteCoding/Records/ActorAddress+Coding": "TurnBody",
        "ApusWorkflowCore/BranchRecord": "HistoryEntry",
        "ApusWorkflowCore/HistoryEntry": "HistoryEntry",
        "ApusWorkflowCore/HistoryOperation": "HistoryEntry",
        "ApusWorkflowCore/SentMessage": "HistoryEntry",
        "ApusWorkflowCore/TakenMessage": "HistoryEntry",
        "ApusWorkflowCore/FailureRecord": "HistoryEntry",
        "ApusWorkflowCore/FanOutItems": "HistoryEntry",
        "ApusWorkflowCore/GeneratedValues": "HistoryEntry",
        "ApusWorkflowCore/PrunedRollbacks": "HistoryEntry",
        "ApusWorkflowCore/HistoryPath": "HistoryEntry",
        "ApusWorkflowCore/Run/RunRecord": "RunRecord",
        "ApusWorkflowCore/Plan/OwedRollback": "OwedRollback",
        "ApusWorkflowCore/Run/RunLinks": "RunRecord",
        "ApusWorkflowCore/Run/RunLineage": "RunRecord",
        "ApusWorkflowCore/Run/ActiveOperation": "RunRecord",
        "ApusWorkflowCore/Run/PendingCommand": "RunRecord",
        "ApusWorkflowCore/Run/DeferredCancellation": "RunRecord",
        "ApusWorkflowCore/Run/ParentLink": "ChildCall",
        "ApusWorkflowCore/Run/Parking": "RunRecord",
        "ApusWorkflowCore/Run/CommandRecord": "RunRecord",
        "ApusProtocol/ClientFrame": "ClientFrame",
        "ApusProtocol/RoutingMap": "RoutingMap",
        "ApusProtocol/ServerFrame": "ServerFrame",
        "ApusActorCore/Mailbox/DeduplicationCore": "DeduplicationEntry",
        "ApusActorCore/Mailbox/RequestIdentityID": "DeduplicationEntry",
        "ApusActorCore/Mailbox/RequestFingerprint": "DeduplicationEntry",
        "ApusStorage/PartitionStore/Formats/RetentionItem": "RetentionItem",
        "ApusExecutor/Exits/ExitLedger": "ExitLedger",
        "ApusRuntime/Live/Tombstone": "DeduplicationEntry",
        "ApusRuntime/Admission/SplitRecord": "StagedPart",
        "ApusBase/Blobs/BlobRecord": "BlobRecord",
        "ApusBase/Blobs/Base64": "BlobRecord",
        "ApusWorkflowCore/ConditionState": "HistoryEntry",
        "ApusWorkflowCore/JobOrigin": "HistoryEntry",
        "ApusWorkflowCore/LogTail": "HistoryEntry",
        "ApusActorCore/Mailbox/DeliveryFailure": "QueuedMessage",
        "ApusClusterCore/Placement/NodeReport": "FormatStatus",
        "ApusActorCore/Mailbox/QueuedMessage": "QueuedMessage",
        "ApusActorCore/Mailbox/Queues/QueueEntry": "QueueIndex",
        "ApusActorCore/Mailbox/Queues/MailboxHeader": "QueueIndex",
        "ApusActorCore/Mailbox/RetainedEvents": "RetainedEvents",
        "ApusActorCore/Mailbox/ActionTurn": "ActionTurn",
        "ApusActorCore/Mailbox/Messages/ActorMessage": "ActorMessage",
        "ApusActorCore/Mailbox/Messages/MessageBatch": "MessageBatch",
        "ApusBase/Identifiers/MessageEra": "MessageStreams",
        "ApusActorCore/Mailbox/Messages/OutboxCore": "MessageStreams",
        "ApusActorCore/Mailbox/Messages/InboxCore": "MessageStreams",
        "ApusActorCore/Mailbox/Messages/UndeliveredMessages": "UndeliveredMessage",
        "ApusProtocol/Access/AccessTable": "AccessBook",
        "ApusProtocol/Access/AccessGrant": "AccessBook",
        "ApusProtocol/Access/SecretText": "SecretText",
        "ApusBase/UserText": "SecretText",
        "ApusProtocol/Access/RequestContext": "RequestContext",
        "ApusProtocol/Access/RequestOrigin": "RequestContext",
        "ApusProtocol/Access/TraceContext": "RequestContext",
        "ApusModels/TypedSchema": "ToolArguments",
        "ApusBase/TimeZones/ZoneFile": "ZoneFile",
        "ApusActorCore/Schedules/Schedule": "ScheduleBook",
        "ApusActorCore/Schedules/ScheduleRule": "ScheduleBook",
        "ApusActorCore/Schedules/ScheduleStatus": "ScheduleBook",
        "ApusProtocol/LimitRule": "LimitMessage",
        "ApusActorCore/Limits/LimitMessage": "LimitMessage",
        "ApusActorCore/Limits/LimitDemand": "LimitMessage",
        "ApusActorCore/Limits/ClaimRecord": "LimitMessage",
        "ApusActorCore/Limits/JobRecord": "LimitMessage",
        "ApusActorCore/Limits/ClaimBacklog": "LimitMessage",
        "ApusActorCore/Limits/LimitEntry": "LimitQueue",
        "ApusActorCore/Limits/LimitHeader": "LimitQueue",
        "ApusActorCore/Limits/LimitQueue": "LimitQueue",
        "ApusActorCore/Limits/RateWindow": "LimitQueue",
        "ApusActorCore/Connections/ConnectionRecord": "ConnectionRecord",
        "ApusActorCore/Connections/DisconnectReason": "ConnectionRecord",
        "ApusActorCore/Connections/ConnectionEvent": "ConnectionEvent",
        "ApusActorCore/Streams/StreamOffset": "StreamHeader",
        "ApusActorCore/Streams/StreamHeader": "StreamHeader",
        "ApusActorCore/Streams/StreamEntry+Coding": "StreamEvent",
        "ApusActorData/ReplyRecord": "ReplyRecord",
        "ApusBase/ByteCoding/Records/ValueEdit": "ValueEdit",
        "ApusBase/ByteCoding/Pages/DatabaseChange": "DatabaseChange",
        "ApusStorage/ActorDatabase/Staging/StagingMarker": "StagingMarker",
        "ApusBase/ByteCoding/Pages/PageDelta": "DatabaseChange",
        "ApusBase/ByteCoding/Pages/PageItems": "DatabaseChange",
        "ApusStorage/PartitionStore/Formats/BatchHeader": "BatchHeader",
        "ApusStorage/PartitionStore/Formats/ControlEntry": "ControlEntry",
        "ApusStorage/PartitionStore/Formats/IdentityFile": "IdentityFile",
        "ApusStorage/PartitionStore/Formats/KeyCoding": "KeyCoding",
        "ApusCluster/RenewalFrame": "RenewalFrame",
        "ApusStorage/PartitionStore/Formats/ActorImage": "ActorImage",
        "ApusBackup/Pages/PageIndex": "PageIndex",
        "ApusBackup/Continuous/Segment": "BackupSegment",
        "ApusBackup/Continuous/Generation": "BackupDocuments",
        "ApusBackup/Continuous/Heartbeat": "BackupDocuments",
        "ApusBackup/BackupManifest": "BackupDocuments",
        "ApusBackup/Restore/RestorePlan": "RestorePlan",
        "ApusStorage/PartitionStore/Formats/JournalSummary": "JournalSummary",
        "ApusStorage/PartitionStore/Formats/Witness": "Witness",
        "Apus/Evolution/EvolvingValue": "JSONObject",
        // The following files need no target of their own, because they read only verified rows and records.
        "ApusBackup/Restore/MessageCount": "JournalRecord",
        "ApusRuntime/UserCode/StateReader": "JSONObject",
        "ApusRuntime/Parts/RecordedResponse": "JSONObject",
        "ApusActorData/Export/ActorContents": "JournalRecord",
        "ApusStorage/PartitionStore/Recovery/RepairUndo": "JournalRecord",
        "ApusTesting/MemoryStore/MemoryStore": "JournalRecord",
        "ApusTesting/MemoryStore/NodeStore": "JournalRecord",
        "ApusStorage/PartitionStore/Formats/RowEntries": "RecordRun",
        "ApusStorage/PartitionStore/State/StateFile": "JournalRecord",
    ]

    @Test("A new decoder has a fuzz target")
    func everyDecoderHasATarget() throws {
        let sources = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
            .appendingPathComponent("../../../Sources").standardizedFileURL
        let walk = try #require(FileManager.default.enumerator(atPath: sources.path))
        var found: Set<String> = []
        for case let path as String in walk where path.hasSuffix(".swift") {
            let text = try String(contentsOf: sources.appendingPathComponent(path), encoding: .utf8)
            let reads = ["ByteReader(", "inout ByteReader", "func decode(_ "].contains { text.contains($0) }
            // Drop the top-level folder that groups the modules.
            let place = path.dropLast(".swift".count).split(separator: "/").dropFirst()
            if reads { found.insert(place.joined(separator: "/")) }
        }
        #expect(found.count > 10)
        for file in found {
            #expect(Self.targetsByFile[file] != nil, "\(file).swift decodes, and is not fuzzed")
        }
        let names = Set(FuzzTarget.all.map(\.name))
        for (file, target) in Self.targetsByFile { #expect(names.contains(target), "\(file): \(target)") }
    }

    @Test("Names are unique")
    func namesAreUnique() {
        #expect(Set(FuzzTarget.all.map(\.name)).count == FuzzTarget.all.count)
        #expect(FuzzTarget.all.allSatisfy { !$0.corpus.isEmpty })
    }

    private func mutated(_ corpus: [[UInt8]], using random: inout SplitMix64) -> [UInt8] {
        var bytes = corpus.randomElement(using: &random) ?? []
        for _ in 0..<Int.random(in: 1...4, using: &random) {
            let place = Int.random(in: 0...bytes.count, using: &random)
            switch random.next() % 7 {
            case 0 where place < bytes.count: bytes[place] ^= 1 << UInt8.random(in: 0..<8, using: &random)
            case 1 where place < bytes.count: bytes[place] = UInt8.random(in: 0...255, using: &random)
            case 2 where place < bytes.count:
                bytes[place] = [0, 1, 0x7F, 0x80, 0xFF].randomElement(using: &random)!
            case 3: bytes.removeLast(bytes.count - place)
            case 4 where place < bytes.count: bytes.remove(at: place)
            case 5: bytes.insert(UInt8.random(in: 0...255, using: &random), at: place)
            default:
                let other = corpus.randomElement(using: &random) ?? []
                bytes = Array(bytes[..<place] + other[min(place, other.count)...])
            }
        }
        return bytes
    }
}

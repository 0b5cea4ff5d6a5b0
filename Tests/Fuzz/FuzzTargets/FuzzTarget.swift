import ApusBase

/// A decoder to fuzz. Any input must produce a value or a typed error, never a trap.
///
/// Each target runs in `FuzzTests`, on seeded mutations of its corpus, and under libFuzzer (`make fuzz
/// SECONDS_EACH=600`).
///
/// To add a decoder, add its target to `FuzzTarget.all` and its file to `FuzzTests.targetsByFile`. If it is
/// in a new module, add that module to `Scripts/fuzz` and to this target in Package.swift. If the module has
/// external dependencies, add only the file to `Scripts/fuzz`.
package struct FuzzTarget: Sendable {
    /// The name of the target, and of its corpus folder under `.build/fuzz`.
    package let name: String
    /// The seed inputs: valid encodings, and boundary values that mutation would rarely produce.
    package let corpus: [[UInt8]]
    /// Decodes the bytes and checks the result.
    /// - Returns: A description of the violation, or nil if the result is valid or the input was rejected.
    package let body: @Sendable ([UInt8]) -> String?

    package init(_ name: String, corpus: [[UInt8]], body: @escaping @Sendable ([UInt8]) -> String?) {
        self.name = name
        self.corpus = corpus
        self.body = body
    }

    /// All fuzz targets.
    package static let all = formats + models

    private static let formats: [FuzzTarget] = [
        .journalRecord, .recordRun, .turnBody, .actorKeyPath, .uuidText, .checksumFraming,
        .historyEntry, .runRecord, .owedRollback, .childCall, .clientFrame, .serverFrame, .replicationFrame,
        .snapshotMessage, .snapshotReply,
        .queuedMessage, .queueIndex, .retainedEvents, .scheduleTable, .accessTable, .requestContext,
        .actionTurn,
        .deduplicationEntry,
        .requestIdentity, .stagedPart, .zoneFile, .streamEvent, .streamHeader, .streamJSON, .limitMessage,
        .limitQueue,
        .connectionRecord, .connectionEvent, .connectionInput, .replyRecord,
        .actorMessage, .messageBatch, .batchResult, .messageStreams, .undeliveredMessage,
        .batchHeader, .controlEntry, .witness, .journalSummary, .actorImage, .pageIndex, .backupDocuments,
        .renewal,
        .backupSegment, .restorePlan,
        .identityFile, .keyCoding, .logScan,
        .jsonValue, .cbor, .jsonObject, .httpRoute, .knownActor, .messageAssembly, .operatorDocuments,
        .routingMap, .eventStream,
        .clusterEntry, .clusterState, .mapUpdate, .handovers, .raftMessage, .raftDisk,
        .consensusSeal, .controlRequest, .controlReply, .formatStatus, .comparisonMessage, .scanPosition,
        .stopRecord,
        .contentCursor, .savedLedger, .salvagedTree,
        .meshStream, .meshHandshake, .membershipFile, .peersFile, .tokenTable, .joinDetails,
        .secretText,
        .joinExchange, .gossipMessage, .peerCall, .peerReply, .mailFrame, .databaseChange, .valueEdit,
        .stagingMarker, .retentionItem, .attributeRecord, .searchQuery, .searchResult,
        .blobRecord, .formParts, .exitLedger, .datedInput,
    ]
}

import ApusBase
import ApusExecutor
import ApusProtocol

/// Runs a closure for each partition on that partition's shard, and waits until the state store has applied
/// the partition's records.
enum PartitionVisit {
    /// Bounds the wait, because the state store cannot apply records while another program locks its file.
    private static let timeout = Duration.seconds(30)

    /// Finishes the result stream on deallocation, so that the caller stops waiting if an epoch ends and
    /// drops its callback.
    private final class ResultSink<Value: Sendable>: Sendable {
        let stream: AsyncStream<(PartitionID, Value)>.Continuation

        init(_ stream: AsyncStream<(PartitionID, Value)>.Continuation) { self.stream = stream }
        deinit { stream.finish() }
    }

    /// Runs `body` for each partition, and returns the results once the partitions' records are committed and
    /// applied.
    /// - Throws: `.moved` if this node loses a partition or the wait times out.
    static func run<Value: Sendable>(
        in partitions: [PartitionID], of shards: [Shard],
        _ body: @escaping @Sendable (OwnedPartition) -> Value
    ) async throws(ActorError) -> [PartitionID: Value] {
        let (results, stream) = AsyncStream<(PartitionID, Value)>.makeStream()
        post(body, to: partitions, shards, ResultSink(stream))
        let timer = Task {
            try await Task.sleep(for: timeout)
            stream.finish()
        }
        defer { timer.cancel() }
        var values: [PartitionID: Value] = [:]
        var iterator = results.makeAsyncIterator()
        while values.count < partitions.count {
            guard let (partition, value) = await iterator.next(isolation: #isolation) else { throw .moved }
            values[partition] = value
        }
        return values
    }

    /// Posts a separate job for each partition, so that requests are served in between.
    private static func post<Value: Sendable>(
        _ body: @escaping @Sendable (OwnedPartition) -> Value, to partitions: [PartitionID],
        _ shards: [Shard],
        _ report: ResultSink<Value>
    ) {
        for partition in partitions {
            let shard = shards[Int(partition.rawValue) % shards.count]
            shard.executor.post {
                guard let owned = shard.partitions[partition], owned.hasServed else { return }
                let value = body(owned)
                let position = owned.position
                shard.whenCommitted(
                    owned, .call { owned.whenApplied(position) { report.stream.yield((partition, value)) } })
            }
        }
    }
}

/// Chooses the node for each attempt of the probe.
///
/// First attempts rotate over all nodes. A retry goes to whichever other node succeeded most recently, like a
/// load balancer with passive health checks. If retries also rotated, a call could hit an unresponsive node
/// several times in a row, and would measure the probe's timeout instead of the failover time.
struct NodeSelector {
    /// For each node, the value of `successCount` at its last success. A higher value is more recent.
    private var lastSuccess: [Int]
    private var successCount = 0
    private var cursor = -1

    init(nodes: Int) { lastSuccess = Array(repeating: 0, count: nodes) }

    mutating func nextNode() -> Int {
        cursor = (cursor + 1) % lastSuccess.count
        return cursor
    }

    mutating func recordSuccess(at node: Int) {
        successCount += 1
        lastSuccess[node] = successCount
    }

    func retryNode(after failed: Int) -> Int {
        let others = (1..<lastSuccess.count).map { (failed + $0) % lastSuccess.count }
        return others.max { lastSuccess[$0] < lastSuccess[$1] } ?? failed
    }
}

/// Chooses the node for each attempt of the probe.
///
/// First attempts rotate over all nodes. A retry goes to the other node that succeeded most recently, as a
/// load balancer's passive health check would send it. If retries shared the rotation, some calls would hit
/// a silent node several times in a row, and would measure the probe's own timeout instead of the failover.
struct NodeSelector {
    /// The sequence number of each node's last success.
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

import ApusClusterCore

@testable import ApusCluster

// Accessors that only tests need.

extension ControlDriver {
    func currentMap() -> ClusterMap? { client.map }
}

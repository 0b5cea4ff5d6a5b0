import ApusStorage
import ApusTransport

extension OperatorFailure {
    /// Describes a failure of a backup's file. `StoreError` advises a restart, which only a node's own files
    /// need.
    static func fileFailure(_ error: any Error) -> OperatorFailure {
        switch error as? StoreError {
        case .io(let operation, let path, let reason):
            .ended("\(operation) failed for \(path): \(reason); check the disk and the system log")
        case .full(let path): .ended("no disk space left for \(path), or no free inodes; free or add space")
        default: .ended("\(error)")
        }
    }
}

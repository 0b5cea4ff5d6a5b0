/// A management command that can start a rollback. The run stores the raw value as the type of its failure.
package enum RollbackCommand: String, CaseIterable, Sendable {
    case cancel = "cancelled by hand"
    case rewind
    case restart
    case recover
}

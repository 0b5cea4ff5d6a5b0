/// Decides what happens to the finished iterations of a loop.
package struct LoopRules: Sendable {
    /// The rules of a paged `forEach`, whose pruned rollbacks become owed after a failure.
    static let paged: LoopRules = LoopRules(rollback: true, keepsIterations: false)

    /// Whether a failure also reverses the finished iterations, or nil if the code does not say.
    package let rollback: Bool?
    /// Whether the history retains the most recent finished iterations.
    package var keepsIterations: Bool = true
}

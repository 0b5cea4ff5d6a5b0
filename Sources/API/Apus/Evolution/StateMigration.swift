/// Converts an actor's state from an older type to the next type.
///
/// ```swift
/// struct StateV1: DurableState { var euros = 0.0 }
///
/// struct State: DurableState {
///     static let stateMigrations = [
///         StateMigration(from: StateV1.self) { State(cents: Int(($0.euros * 100).rounded())) }
///     ]
///
///     var cents = 0
/// }
/// ```
///
/// When an actor wakes, it applies its pending migrations and stores the result atomically. Code that lacks
/// an applied migration cannot read the state.
public struct StateMigration: Sendable {
    package let source: any DurableState.Type
    let target: any DurableState.Type
    let convert: @Sendable (any DurableState) throws -> any DurableState

    /// Declares a migration.
    /// - Parameters:
    ///   - source: A copy of the state type as it was before this migration.
    ///   - convert: Returns the source of the next migration, or the current state. If it throws, the stored
    ///     state is unchanged, and the actor is parked until you deploy a fix.
    public init<Source: DurableState, Target: DurableState>(
        from source: Source.Type, _ convert: @escaping @Sendable (Source) throws -> Target
    ) {
        self.source = source
        target = Target.self
        self.convert = { state in
            guard let state = state as? Source else {
                throw EvolutionError("the migration from \(Source.self) received \(type(of: state))")
            }
            return try convert(state)
        }
    }
}

/// The error for an invalid rename or migration, or for stored state that cannot be read without loss.
package struct EvolutionError: Error, CustomStringConvertible {
    package let description: String

    init(_ description: String) { self.description = description }
}

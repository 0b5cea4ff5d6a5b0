import Apus
import ApusBase
import CApusTraps

/// Derives the input and output schemas of a program's actor kinds.
package enum KindReader {
    /// Infers each declared type's shape by running its decoder with `TypeProbe`. If a decoder traps or
    /// hangs, its shape is unknown.
    package static func read(_ kinds: [any ActorKindDefinition]) async -> [DeclaredKind] {
        let sorted: [any ActorKindDefinition] = kinds.sorted { $0.name < $1.name }
        // Without trap handling, a decoder that traps would end the process.
        guard apus_traps_install() else { return sorted.map { $0.clientDeclaration { _ in .unknown } } }
        return await withCheckedContinuation { continuation in
            Thread.start(name: "apus-types") {
                continuation.resume(returning: sorted.map { $0.clientDeclaration(guardedShape) })
            }
        }
    }

    private static func guardedShape(of type: any (Codable & Sendable).Type) -> TypeShape {
        GuardedCall.run(within: .seconds(1)) { TypeProbe(recordsNames: true).shape(of: type) } ?? .unknown
    }

    /// Runs user-defined decoders on a dedicated thread. Returns nil if they trap or hang.
    static func contained<Result: Sendable>(_ body: @escaping @Sendable () -> Result) async -> Result? {
        await withStoredShapes { _ in
            apus_traps_install() ? GuardedCall.run(within: ReplayChecker.timeout, body) : nil
        }
    }

    /// Runs `body` on a dedicated thread, and passes it a function that infers the stored shape of a type.
    package static func withStoredShapes<Result: Sendable>(
        _ body: @escaping @Sendable (_ shape: (any (Codable & Sendable).Type) -> TypeShape) -> Result
    ) async -> Result {
        await withCheckedContinuation { continuation in
            Thread.start(name: "apus-types") {
                let result = body { type in
                    let probe: @Sendable () -> TypeShape = {
                        TypeProbe.storedShape(of: type) { $0 is any Defaulted.Type }
                    }
                    return apus_traps_install()
                        ? GuardedCall.run(within: .seconds(10), probe) ?? .unknown : probe()
                }
                continuation.resume(returning: result)
            }
        }
    }
}

extension ActorKindDefinition {
    /// Describes the kind without its internal actions.
    fileprivate func clientDeclaration(_ shape: (any (Codable & Sendable).Type) -> TypeShape) -> DeclaredKind
    {
        var declared = declaration(shape)
        declared.actions.removeAll { internalActions.contains(storedNames.action($0.name)) }
        return declared
    }
}

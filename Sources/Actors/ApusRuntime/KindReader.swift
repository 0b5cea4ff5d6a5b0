import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import CApusTraps

/// Derives the input and output schemas of a program's actor kinds.
package enum KindReader {
    private static let readers: ReaderQuota = ReaderQuota(readersMax: 4)

    /// Infers each declared type's shape by running its decoder with `TypeProbe`. If a decoder traps or
    /// hangs, its shape is unknown.
    package static func read(_ kinds: [any ActorKindDefinition]) async -> [DeclaredKind] {
        let sorted: [any ActorKindDefinition] = kinds.sorted { $0.name < $1.name }
        // Without trap handling, a decoder that traps would end the process.
        guard apus_traps_install() else { return sorted.map { $0.clientDeclaration { _ in .unknown } } }
        while !Task.isCancelled {
            do {
                return try await readers.perform { try sorted.map(guardedDeclaration) }
            } catch {
                // Wait for a free thread, because callers keep the result.
                try? await Task.sleep(for: .seconds(1))
            }
        }
        return sorted.map { $0.clientDeclaration { _ in .unknown } }
    }

    private static func guardedDeclaration(of kind: any ActorKindDefinition) throws -> DeclaredKind {
        var failure: (any Error)?
        let declaration: DeclaredKind = kind.clientDeclaration { type in
            let probe: @Sendable () -> TypeShape = {
                let probe = TypeProbe(recordsNames: true)
                probe.defaultValue = { type in
                    if type == ConnectionID.self { return ConnectionID(rawValue: 0) }
                    return (type as? any Defaulted.Type)?.init()
                }
                return probe.shape(of: type)
            }
            do {
                return try GuardedCall.run(within: .seconds(1), probe) ?? .unknown
            } catch {
                failure = error
                return .unknown
            }
        }
        if let failure { throw failure }
        return declaration
    }

    /// Runs user-defined decoders on a dedicated thread. Returns nil if they trap or hang.
    static func contained<Result: Sendable>(_ body: @escaping @Sendable () -> Result) async throws -> Result?
    {
        guard apus_traps_install() else { return nil }
        return try await readers.perform { try GuardedCall.run(within: ReplayChecker.timeout, body) }
    }

    /// Runs `body` on a reader, and passes it a function that infers the stored shape of a type.
    package static func withStoredShapes<Result: Sendable>(
        _ body: @escaping @Sendable (_ shape: (any (Codable & Sendable).Type) -> TypeShape) -> Result
    ) async -> Result {
        await withCheckedContinuation { continuation in
            readers.run {
                let result = body { type in
                    let probe: @Sendable () -> TypeShape = {
                        TypeProbe.storedShape(of: type) { $0 is any Defaulted.Type }
                    }
                    guard apus_traps_install() else { return probe() }
                    do {
                        return try GuardedCall.run(within: .seconds(10), probe) ?? .unknown
                    } catch {
                        // Only tests read stored shapes, so a trap may end the process.
                        return probe()
                    }
                }
                continuation.resume(returning: result)
            }
        }
    }
}

extension ActorKindDefinition {
    /// Describes the kind without its internal actions and queues.
    fileprivate func clientDeclaration(_ shape: (any (Codable & Sendable).Type) -> TypeShape) -> DeclaredKind
    {
        var declared = declaration(shape)
        declared.actions.removeAll { internalActions.contains(storedNames.action($0.name)) }
        declared.queues.removeAll { internalQueues.contains(storedNames.queue($0.name)) }
        return declared
    }
}

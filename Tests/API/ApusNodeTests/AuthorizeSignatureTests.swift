import Apus
import Testing

// These types are private to hide their methods from the symbol lookup in debug builds. The tests therefore
// exercise the behavior of release builds.

private struct Labelled: DurableActor {
    func authorize(caller: Caller, request: AccessRequest) -> Bool { false }
}
private struct SwappedParameters: DurableActor { func authorize(_: AccessRequest, _: Caller) async throws {} }
private struct MissingParameter: DurableActor { func authorize(_: Caller) -> Bool { false } }
private struct ExtraParameter: DurableActor {
    func authorize(_: inout Turn<Self>, _: Caller, _: AccessRequest) throws {}
}
private struct Mutating: DurableActor {
    mutating func authorize(_: Caller, _: AccessRequest) -> Bool { false }
}
private struct Static: DurableActor { static func authorize(_: Caller, _: AccessRequest) -> Bool { false } }
private struct BritishSpelling: DurableActor { func authorise(_: Caller, _: AccessRequest) -> Bool { false } }
private struct StringResult: DurableActor {
    func authorize(_: Caller, _: AccessRequest) async -> String { "no" }
}

private struct NoAuthorize: DurableActor {}
private struct Payment: DurableActor { func authorize(_ cents: Int) -> Bool { cents < 100 } }
private struct WithPrivateMethod: DurableActor {
    func authorize(_ caller: Caller, _: AccessRequest) -> Bool { authorize(caller) }
    func authorize(_ caller: Caller) -> Bool { caller.name != nil }
}
private protocol Guarded: DurableActor {}
extension Guarded { fileprivate func authorize(_: Caller, _: AccessRequest) async throws {} }
private struct Inherited: Guarded {}

/// An incorrect signature that only symbol lookup can detect, so this type must not be private.
struct UnusualAuthorize: DurableActor { func authorize(who: Caller, wants: AccessRequest) -> Bool { false } }

@Suite("Signatures of authorize")
struct AuthorizeSignatureTests {
    private struct Kinds: Registry { var kind: any DurableActor = NoAuthorize() }

    private func definition(_ kind: any DurableActor) throws -> any ActorKindDefinition {
        try #require(try RegistryReader.kinds(of: Kinds(kind: kind)).first)
    }

    @Test("An almost correct signature prevents the node from starting")
    func nearMissPreventsStartup() {
        var kinds: [any DurableActor] = [
            Labelled(), SwappedParameters(), MissingParameter(), ExtraParameter(), Mutating(), Static(),
            BritishSpelling(), StringResult(),
        ]
        #if DEBUG && os(Linux)
        kinds.append(UnusualAuthorize())
        #endif
        for kind in kinds {
            #expect(throws: InvalidAuthorize.self, "\(type(of: kind))") { try definition(kind) }
        }
    }

    @Test("Correct and unrelated methods are accepted")
    func correctSignaturesAreAccepted() throws {
        let kinds: [any DurableActor] = [NoAuthorize(), Payment(), WithPrivateMethod(), Inherited()]
        #expect(try kinds.map { try definition($0).authorizeRule != nil } == [false, false, true, true])
    }
}

// Only Linux has the symbol table that this check needs.
#if canImport(Glibc)
import Apus
import ApusBase
import Testing

// Any struct of another module would do.
extension SplitMix64: DurableActor {
    struct Messages: Declarations { let jobs: Queue<Int> = Queue() }
    struct Attributes {}
}

@Suite("Kinds whose type is imported") struct ImportedKindTests {
    private struct Kinds: Registry { let imported: SplitMix64 = SplitMix64(seed: 0) }

    @Test("A misnamed group in another module's extension produces a warning")
    func misnamedGroupInExtensionProducesWarning() throws {
        let warning: String = """
            imported: `struct Messages: Declarations` would be ignored; rename it to `struct Queues: \
            Declarations`
            """
        #expect(try RegistryReader.kinds(of: Kinds()).flatMap(\.nearMisses).map(\.message) == [warning])
    }
}
#endif

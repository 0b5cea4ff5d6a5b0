import ApusExampleActors
import Testing

@Test("The example node serves every example")
func exampleNodeServesEveryExample() {
    let examples = Mirror(reflecting: ExampleRegistry()).children.compactMap(\.label)
    let served = Mirror(reflecting: LoadTestRegistry()).children.compactMap(\.label)
    #expect(Set(examples).subtracting(served).isEmpty)
}

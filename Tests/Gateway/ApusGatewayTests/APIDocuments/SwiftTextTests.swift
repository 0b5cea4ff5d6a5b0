import ApusBase
import Testing

@testable import ApusGateway

/// `GeneratedAppTests` compiles and runs the generated code.
@Suite("Generated Swift types") struct SwiftTextTests {
    @Test("A89: any names get distinct identifiers, and a usable name stays unchanged")
    func identifiersAreDistinct() {
        let pieces = ["a", "A", "2", "-", "_", " ", "é", "init", "self", "\"", ""]
        var random = SplitMix64(seed: 1)
        for _ in 0..<20 {
            let names = (0..<20).map { _ in pieces.shuffled(using: &random).prefix(2).joined() }
            let identifiers = SwiftName.distinct(names + ["a3"]).map(\.identifier)
            #expect(Set(identifiers).count == names.count + 1 && identifiers.last == "a3", "\(names)")
        }
    }

    @Test("A user's type does not hide a type that the generated code needs")
    func reservedNamesAreAvoided() {
        var table = SwiftTypeTable()
        let type = table.type(of: .named(.literals(["today"]), "Shop.Date"), named: "")
        #expect(type == "Actors.Date2")
    }

    @Test("An object with unknown members is untyped")
    func incompleteObjectIsUntyped() {
        var table = SwiftTypeTable()
        let type = table.type(of: .object([], isWhole: false), named: "cart")
        #expect(type == "UntypedValue")
    }
}

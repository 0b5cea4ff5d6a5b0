import ApusBase
import Foundation
import Testing

@testable import ApusGateway

@Suite("Warnings about untyped values") struct TypeWarningTests {
    struct Checked: Codable {
        init(from decoder: any Decoder) throws {
            _ = try String(from: decoder)
            throw CancellationError()
        }
    }

    struct Profile<Middle: Codable>: Codable {
        var first: Int
        var middle: Middle
        var lastProperty: Int
    }

    private func kinds(_ type: (some Codable).Type) -> [DeclaredKind] {
        let shape = TypeProbe(recordsNames: true).shape(of: type)
        return [DeclaredKind(name: "user", state: shape, input: nil, actions: [], queues: [], events: [])]
    }

    @Test("A234: a type that the node cannot derive completely is untyped and named")
    func incompleteTypeIsNamed() {
        let kinds = kinds(Profile<Checked>.self)
        #expect(
            TypeWarnings(kinds).messages.map { $0.contains("Profile") && $0.contains("middle") } == [true])
        #expect(SwiftText.render(kinds).contains("RemoteState<UntypedValue>"))
        #expect(PythonText.render(kinds).contains("dict[str, "))
        #expect(TypeScriptText.render(kinds).contains(": string]: unknown"))
    }

    @Test("A type with an actor key is typed")
    func actorKeyIsTyped() {
        let kinds = kinds(Profile<ActorKey>.self)
        #expect(TypeWarnings(kinds).messages == [])
        #expect(TypeScriptText.render(kinds).contains("middle: Array<string>"))
        #expect(SwiftText.render(kinds).contains("lastProperty"))
    }

    @Test("The properties after a standard type that validates its value are kept")
    func standardTypesAreComplete() {
        let types: [any Codable.Type] = [
            Profile<TimeZone>.self, Profile<Duration>.self, Profile<ClosedRange<Int>>.self, Profile<URL>.self,
            Profile<Locale>.self, Profile<DateInterval>.self, Profile<[TimeZone]>.self,
        ]
        for type in types {
            let kinds = kinds(type)
            for text in [SwiftText.render(kinds), PythonText.render(kinds), TypeScriptText.render(kinds)] {
                #expect(text.contains("lastProperty"), "\(type)")
            }
        }
    }
}

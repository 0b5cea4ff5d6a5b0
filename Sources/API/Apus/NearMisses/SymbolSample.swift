/// A type whose members are known, on which the reading of symbols checks itself.
///
/// The members have package access, so that an optimized build keeps them.
package struct SymbolSample: Sendable, CustomStringConvertible {
    package struct Nested {}

    package static var setting: SymbolSample { SymbolSample() }
    package var description: String { "sample" }
    package func hook(_ values: inout [Int], input: Int?) throws {}
}

extension SymbolSample {
    enum Verdict {
        case passed
        /// The program has no symbol table, which the manual allows.
        case stripped
        case failed
    }

    static let verdict: Verdict = {
        #if canImport(Glibc)
        guard let place = LoadedFile.containing(SymbolSample.self), let file = place.file.open() else {
            return .failed
        }
        guard file.hasSymbols else { return .stripped }
        let symbols: [String] = file.members(withPrefix: "$s4Apus12SymbolSampleV")
        return isDescribed(by: symbols) ? .passed : .failed
        #else
        return .stripped
        #endif
    }()

    private static func isDescribed(by symbols: [String]) -> Bool {
        let name = String(reflecting: Self.self)
        let members: [TypeMember] = TypeMember.declaredMembers(in: name, among: symbols)
        let hasSetting: Bool = members.contains {
            $0.name == "setting" && $0.isStatic && !$0.isMethod && $0.mentions(["SymbolSample"])
        }
        let hasHook: Bool = members.contains {
            $0.name == "hook" && $0.isMethod && $0.shape == "(_: inout Array, input: Optional) -> ()"
        }
        let protocols: [String] = TypeMember.protocols(of: name, among: symbols)
        return hasSetting && hasHook && protocols.contains("Swift.CustomStringConvertible")
    }
}

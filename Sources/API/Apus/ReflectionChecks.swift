import ApusBase
import ApusProtocol

/// A private detail of the platform that does not behave as Apus expects, and the protection that is lost.
package struct FailedSelfCheck: Sendable, CustomStringConvertible {
    private let subject: String
    private let consequence: String

    package init(subject: String, consequence: String) {
        self.subject = subject
        self.consequence = consequence
    }

    package var description: String { "the self-check of \(subject) failed, so \(consequence)" }
}

/// Collects the self-checks of the code that reads Swift's type metadata and the program's symbols.
package enum ReflectionChecks {
    /// One warning for each lost protection. A warning never fails a test or a deploy check.
    package static let warnings: [String] = {
        var warnings: [String] = []
        func require(_ hasPassed: Bool, _ subject: String, _ consequence: String) {
            guard !hasPassed else { return }
            warnings.append(FailedSelfCheck(subject: subject, consequence: consequence).description)
        }
        #if os(Linux)
        require(
            RuntimeFields.isReliable, "Swift's field metadata",
            "every turn encodes its whole state, and a mutable class in a state is not reported")
        require(
            SymbolSample.verdict != .failed, "the program's symbol table",
            "misdeclared hooks and settings, including some forms of `authorize`, are not reported")
        #endif
        require(
            EnumCases.isReliable, "Swift's enum metadata",
            "schemas omit the cases of enums, and a removed case is not reported")
        require(
            MisnamedGroups.findsNestedTypes, "Swift's lookup of nested types",
            "a misnamed group of declarations is not reported")
        require(
            TypeName.findsTypes, "Swift's lookup of types by name",
            "replay checks can miss a renamed error type")
        require(
            TypeName.recognizesPrivateTypes, "Swift's names of private types",
            "a recorded error of a private type is not recognized after a restart")
        return warnings
    }()
}

/// Follows the local constants of one file's workflows into their steps.
///
/// Steps do not nest, so a constant that is in scope at a call of `step` belongs to code that replays. The
/// scan has no type information, and forgets a name wherever another declaration might shadow it.
struct CaptureScan {
    private enum Constant {
        /// A value that differs in each replay, with the recorded operation that replaces its source.
        case unstable(remedy: String)
        case object(LocalObject)
    }

    /// An object that each replay creates again.
    private final class LocalObject {
        let outline: ClassOutline
        /// The number of the step that last changed each property.
        var writers: [String: Int] = [:]

        init(_ outline: ClassOutline) { self.outline = outline }
    }

    private typealias Scope = [String: Constant]

    private let classes: [String: ClassOutline]
    private var stepCount: Int = 0
    /// Each finding begins with its line number.
    private(set) var findings: [String] = []

    init(classes: [String: ClassOutline]) { self.classes = classes }

    mutating func findWorkflows(in tokens: [SourceToken]) {
        for (index, token) in tokens.enumerated() {
            findWorkflows(in: token.children)
            guard token.text == "func" else { continue }
            let parameters = tokens[index...].first { $0.text == "(" }?.children ?? []
            if parameters.indices.contains(where: { parameters.has("inout", "Workflow", at: $0) }) {
                scan(tokens.body(after: index), in: [:], step: nil)
            }
        }
    }

    /// - Parameter step: The number of the step whose closure or input contains the tokens.
    private mutating func scan(_ tokens: [SourceToken], in outer: Scope, step: Int?) {
        var scope = outer
        var index = 0
        while index < tokens.count {
            if step == nil, tokens.has(".", "step", "(", at: index) {
                index = scanStep(tokens, argumentsAt: index + 2, in: scope)
                continue
            }
            if Self.beginsCase(at: index, of: tokens) { scope = outer }
            let declared = step == nil ? constant(declaredAt: index, of: tokens, in: scope) : nil
            for name in Self.boundNames(at: index, of: tokens) { scope[name] = nil }
            if let declared { scope[tokens.text(at: index + 1)] = declared }
            if tokens.isReference(at: index) { checkUse(at: index, of: tokens, in: scope, step: step) }
            scanContent(of: tokens[index], in: scope, step: step)
            index += 1
        }
    }

    private mutating func scanContent(of token: SourceToken, in outer: Scope, step: Int?) {
        var scope = outer
        for name in Self.parameters(ofClosure: token) { scope[name] = nil }
        scan(token.children, in: scope, step: step)
    }

    /// Scans the closures and the input of a step, and returns the index after the call.
    private mutating func scanStep(_ tokens: [SourceToken], argumentsAt start: Int, in scope: Scope) -> Int {
        stepCount += 1
        for argument in tokens[start].children.split(whereSeparator: { $0.text == "," }) {
            let isCaptured = argument.first?.text == "input" || argument.last?.text == "{"
            scan(Array(argument), in: scope, step: isCaptured ? stepCount : nil)
        }
        // In a condition, braces after the call are the statement's body.
        let isInCondition = tokens[..<start].reversed().prefix { $0.text != "{" }.contains {
            ["if", "for", "while", "switch"].contains($0.text)
        }
        guard !isInCondition, tokens.text(at: start + 1) == "{" else { return start + 1 }
        scanContent(of: tokens[start + 1], in: scope, step: stepCount)
        var next = start + 2
        while tokens.has(":", "{", at: next + 1) {
            // A replay can separate a compensation from its step.
            if tokens[next].text == "rollback" { stepCount += 1 }
            scanContent(of: tokens[next + 2], in: scope, step: stepCount)
            next += 3
        }
        return next
    }

    private mutating func checkUse(at index: Int, of tokens: [SourceToken], in scope: Scope, step: Int?) {
        let name = tokens[index]
        switch scope[name.text] {
        case .unstable(let remedy) where step != nil:
            report(
                "a step uses `\(name.text)`, which has another value in each replay; use \(remedy)", at: name)
        case .object(let object) where tokens.text(at: index + 1) == ".":
            let member = tokens.text(at: index + 2)
            if !object.outline.storedProperties.contains(member) {
                for property in object.outline.properties(writtenBy: member) {
                    object.writers[property] = step
                }
            } else if tokens.isWritten(at: index + 2) {
                object.writers[member] = step
            } else if let writer = object.writers[member], writer != step {
                report(
                    "a step changes `\(name.text).\(member)`, and a replay loses that change; "
                        + "return the value from the step", at: name)
            }
        default: break
        }
    }

    private mutating func report(_ problem: String, at token: SourceToken) {
        let finding = "\(token.line): \(problem)"
        if !findings.contains(finding) { findings.append(finding) }
    }

    private func constant(declaredAt index: Int, of tokens: [SourceToken], in scope: Scope) -> Constant? {
        // The name of a conditional binding ends before the enclosing block does.
        let isConditional = ["if", "while", "case", ","].contains(tokens.text(at: index - 1))
        guard tokens[index].text == "let", !isConditional, tokens.text(at: index + 1) != "_" else {
            return nil
        }
        let value = Array(tokens.declaration(from: index).drop { $0.text != "=" }.dropFirst())
        // An awaited value may be recorded.
        guard tokens.text(at: index + 1) != "(", !value.flatMap(\.allTexts).contains("await") else {
            return nil
        }
        if value.count == 2, value[1].text == "(", let outline = classes[value[0].text] {
            return .object(LocalObject(outline))
        }
        return Self.remedy(forExpression: value, in: scope).map { .unstable(remedy: $0) }
    }

    /// Returns nil unless evaluating the expression reads the clock, randomness or an unstable constant.
    private static func remedy(forExpression tokens: [SourceToken], in scope: Scope) -> String? {
        for (index, token) in tokens.enumerated() where token.text != "{" {
            if tokens.isReference(at: index), case .unstable(let remedy) = scope[token.text] { return remedy }
            let found =
                remedy(forSourceAt: index, of: tokens) ?? remedy(forExpression: token.children, in: scope)
            if let found { return found }
        }
        return nil
    }

    private static func remedy(forSourceAt index: Int, of tokens: [SourceToken]) -> String? {
        if tokens.has("Date", ".", "now", at: index) { return "`workflow.now`" }
        guard tokens.text(at: index + 1) == "(" else { return nil }
        let arguments: [String] = tokens[index + 1].children.map(\.text)
        switch (tokens[index].text, arguments.first) {
        case ("UUID", nil): return "`workflow.uuid()`"
        case ("Date", nil), ("Date", "timeIntervalSinceNow"): return "`workflow.now`"
        case ("randomElement", nil), ("shuffled", nil): return "the result of a step"
        case ("random", nil), ("random", "in"):
            let isStatic = tokens.text(at: index - 2).first?.isUppercase == true
            return isStatic && !arguments.contains("using") ? "`workflow.random(in:)`" : nil
        default: return nil
        }
    }

    private static func beginsCase(at index: Int, of tokens: [SourceToken]) -> Bool {
        let isPattern = ["if", "guard", "for", "while", ",", "."].contains(tokens.text(at: index - 1))
        return !isPattern && ["case", "default"].contains(tokens[index].text)
    }

    /// Returns every name that a declaration or a pattern at `index` might bind.
    private static func boundNames(at index: Int, of tokens: [SourceToken]) -> [String] {
        guard ["let", "var", "for", "case", "catch", "func"].contains(tokens[index].text) else { return [] }
        return tokens[index...].prefix { !["=", ":", "in", "{"].contains($0.text) }.flatMap(\.allTexts)
    }

    private static func parameters(ofClosure token: SourceToken) -> [String] {
        let header = token.children.prefix { !["in", "for"].contains($0.text) }
        guard token.text == "{", token.children.text(at: header.count) == "in" else { return [] }
        // A capture list keeps its names' values, unless it assigns them.
        return header.filter { $0.text != "[" || $0.allTexts.contains("=") }.flatMap(\.allTexts)
    }
}

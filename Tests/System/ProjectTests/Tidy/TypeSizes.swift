/// The size of each top-level type in `Sources`, including its extensions in the same module.
///
/// The limit on a file's length alone would allow a type to grow without bound across extension files.
struct TypeSizes {
    struct Size {
        /// All lines of the declarations, including comments, blank lines and nested types.
        var lines = 0
        var storedProperties = 0
        /// The location of the type's first declaration, where violations are reported.
        var source: SourceText
        var line: Int
    }

    static let linesMax = 1_700
    /// The types that only coordinate other components. Their lower limits keep new features out of them.
    static let coordinators: Set = ["ApusRuntime.LiveActor", "ApusRuntime.Shard"]
    static let coordinatorLinesMax = 1_050
    static let coordinatorPropertiesMax = 20

    /// The size of each type, keyed by `Module.Type`.
    private(set) var sizes: [String: Size] = [:]

    init(_ sources: [SourceText]) {
        for source in sources where source.isSwift {
            if let module = source.target { measure(source, of: module) }
        }
    }

    var violations: [RuleViolation] {
        sizes.sorted { $0.key < $1.key }.flatMap { name, size in
            let isCoordinator = Self.coordinators.contains(name)
            let limit = isCoordinator ? Self.coordinatorLinesMax : Self.linesMax
            var problems: [String] = []
            if size.lines > limit { problems.append("\(size.lines) lines, the limit is \(limit)") }
            if isCoordinator, size.storedProperties > Self.coordinatorPropertiesMax {
                let limit = Self.coordinatorPropertiesMax
                problems.append(
                    "\(size.storedProperties) stored properties, the limit is \(limit)"
                )
            }
            return problems.map { RuleViolation(size.source, size.line, "\(name) has \($0)") }
        }
    }

    private mutating func measure(_ source: SourceText, of module: String) {
        var depth = 0
        var current: String?
        for (line, code) in source.code.enumerated() {
            if depth == 0, current == nil, let name = Self.declaredType(code) {
                let key = "\(module).\(name)"
                if sizes[key] == nil { sizes[key] = Size(source: source, line: line) }
                current = key
            }
            let isProperty = depth == 1 && Self.isStoredProperty(source.code[line...])
            depth += code.count { $0 == UInt8(ascii: "{") } - code.count { $0 == UInt8(ascii: "}") }
            guard let key = current else { continue }
            sizes[key]?.lines += 1
            if isProperty { sizes[key]?.storedProperties += 1 }
            if depth == 0, code.contains(UInt8(ascii: "}")) { current = nil }
        }
    }

    private static func words(_ code: [UInt8]) -> [String] {
        code.split { !$0.isWordByte && $0 != UInt8(ascii: ".") }.map { String(decoding: $0, as: UTF8.self) }
    }

    private static func declaredType(_ code: [UInt8]) -> String? {
        let words = words(code)
        guard !words.contains("import"),
            let place = words.firstIndex(where: ["class", "struct", "enum", "actor", "extension"].contains),
            !words[..<place].contains(where: ["func", "let", "var"].contains),
            code.first != UInt8(ascii: " "), place + 1 < words.count
        else { return nil }
        return words[place + 1]
    }

    /// Returns whether the first of `lines` declares a stored instance property.
    private static func isStoredProperty(_ lines: ArraySlice<[UInt8]>) -> Bool {
        guard let code = lines.first else { return false }
        let head = code.prefix { $0 != UInt8(ascii: "=") && $0 != UInt8(ascii: "{") }
        let declaration = words(Array(head))
        guard declaration.contains("let") || declaration.contains("var"), !declaration.contains("static"),
            !declaration.contains("case")
        else { return false }
        guard code.dropFirst(head.count).first == UInt8(ascii: "{") else { return true }
        let body = words(Array(code.dropFirst(head.count))) + words(lines.dropFirst().first ?? [])
        return body.first == "didSet" || body.first == "willSet"
    }
}

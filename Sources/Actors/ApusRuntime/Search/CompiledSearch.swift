import ApusActorData
import ApusBase
import ApusProtocol

/// A search that has been validated against the node's attribute schemas and compiled into one filter per
/// kind.
struct CompiledSearch {
    let search: ActorSearch
    /// Whether the result depends on search attributes.
    let usesAttributes: Bool
    /// The filter of each kind; nil if no actor of the kind can match.
    private var filters: [String: KindFilter?] = [:]

    /// Compiles a search. Throws if it uses an attribute that no selected kind declares, or a value of the
    /// wrong type.
    init(_ search: ActorSearch, _ schemas: [String: AttributeSchema]) throws(ActorError) {
        self.search = search
        // Validate the patterns here, so that an invalid one is an error even if no kind is declared.
        _ = try search.filter.parsedKeyPatterns()
        let selected = schemas.filter { search.filter.kinds.isEmpty || search.filter.kinds.contains($0.key) }
        let names = search.attributeNames
        usesAttributes = !names.isEmpty || search.filter.text != nil
        let declared = Set(selected.values.flatMap(\.attributes).map(\.name))
        if let name = names.first(where: { !declared.contains($0) }) {
            throw Self.unknownAttributeError(name, declared.sorted())
        }
        if case .attribute(let name) = search.sort.field,
            selected.values.contains(where: { $0[name]?.isList == true })
        {
            throw .validation("cannot sort by attribute \"\(name)\", which has several values", field: "sort")
        }
        // Kinds can declare the same attribute with different types, so report a type mismatch only if no
        // kind can match.
        var mismatch: ActorError?
        for (kind, schema) in selected.sorted(by: { $0.key < $1.key }) {
            do {
                filters[kind] = .some(try KindFilter(search, kind: kind, schema))
            } catch {
                filters[kind] = .some(nil)
                mismatch = mismatch ?? error
            }
        }
        if let mismatch, filters.values.allSatisfy({ $0 == nil }) { throw mismatch }
    }

    private static func unknownAttributeError(_ name: String, _ declared: [String]) -> ActorError {
        let hint =
            Spelling.nearest(to: name, among: declared).map { "did you mean \"\($0)\"?" }
            ?? (declared.isEmpty
                ? "the selected kinds declare no SearchAttributes"
                : "expected one of: \(declared.joined(separator: ", "))")
        return .validation("unknown search attribute \"\(name)\"; \(hint)", field: "attr.\(name)")
    }

    /// The filter for a kind; nil if no actor of the kind can match.
    mutating func filter(for kind: String) -> KindFilter? {
        if let known = filters[kind] { return known }
        // The kind may be stored but no longer declared by the program. Match it with an empty schema.
        let isSelected = search.filter.kinds.isEmpty || search.filter.kinds.contains(kind)
        let filter = isSelected ? try? KindFilter(search, kind: kind, AttributeSchema([])) : nil
        filters[kind] = .some(filter)
        return filter
    }
}

extension ActorSearch {
    /// Whether the index's counts by kind and status suffice for this search, so that no actors are read.
    var needsOnlyCounts: Bool {
        var plain = ActorFilter(statuses: filter.statuses)
        plain.kinds = filter.kinds
        return filter == plain && keyPatterns.isEmpty
            && groupings?.allSatisfy { $0 == .kind || $0 == .status } == true
    }

    /// Whether the result depends on the status, current step or error of runs.
    var usesRuns: Bool {
        var others = ActorFilter(fields: filter.fields)
        others.kinds = filter.kinds
        others.keyPrefix = filter.keyPrefix
        others.keyPatterns = filter.keyPatterns
        others.attributes = filter.attributes
        others.createdAfter = filter.createdAfter
        others.createdBefore = filter.createdBefore
        return filter != others || sort.field == .since
            || groupings?.contains { [.status, .step, .errorType, .error].contains($0) } == true
    }
}

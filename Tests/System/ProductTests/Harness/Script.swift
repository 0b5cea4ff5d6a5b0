import Foundation

/// A sequence of operations, and the size of the deployment that it runs on.
struct Script: CustomStringConvertible {
    /// One operation of one feature on one actor.
    struct Line: CustomStringConvertible {
        let feature: any Feature.Type
        let target: String
        let call: Call
        let description: String

        init<F: Feature>(_ feature: F.Type, _ operation: F.Operation, target: String) throws {
            self.feature = feature
            self.target = target
            call = try Call(feature, operation)
            let text = "\(operation)".replacing(/ProductTests\.(\w+\.)+/, with: ".")
            description = "\(feature.name).\(text)" + (target == ActorKeys.deployment ? "" : " on \(target)")
        }
    }

    let seed: UInt64
    var nodeCount: Int
    let actors: [String]
    var lines: [Line] = []

    /// Generates a script from `seed`, using a random subset of the features and actors. If `only` is set,
    /// uses the features that it names instead.
    init(seed: UInt64, nodes: Int, only: [String]? = nil) throws {
        var dice = Dice(seed: seed)
        self.seed = seed
        self.nodeCount = nodes
        let groups =
            ActorKeys.workers.map { [$0] } + [[ActorKeys.order], [ActorKeys.parent, ActorKeys.child]]
        let first = dice.pick(groups)
        actors = groups.filter { $0 == first || dice.oneIn(3) }.flatMap { $0 }
        let features =
            try only?.map(Features.named)
            ?? Features.all.filter { dice.oneIn($0.usage == .common ? 2 : 12) }
        let usable = features.filter { !targets(of: $0).isEmpty }
        // Unequal weights let some scripts concentrate on a few features.
        let weighted = usable.filter { $0.usage == .common }.flatMap {
            [any Feature.Type](repeating: $0, count: dice.number(1...3))
        }
        var body: [Line] = []
        for _ in 0..<(weighted.isEmpty ? 0 : dice.number(20...40)) {
            let feature: any Feature.Type = dice.pick(weighted)
            body.append(try randomLine(feature, &dice))
        }
        for feature in usable where feature.usage == .expensive {
            let position = dice.number(0...body.count)
            body.insert(try randomLine(feature, &dice), at: position)
        }
        // Include the opening operations of all features, because they start runs that the selected features
        // can act on.
        for feature in Features.all { lines += try openingLines(feature, &dice) }
        lines += body
        for feature in usable.reversed() { lines += try closingLines(feature) }
    }

    var hasReferenceRun: Bool { lines.allSatisfy { $0.feature.usage == .common } }

    var description: String {
        let numbered = lines.enumerated().map { "  \($0.offset + 1). \($0.element)" }
        return ([nodeCount == 1 ? "On a single node:" : "On \(nodeCount) nodes:"] + numbered).joined(
            separator: "\n")
    }

    private func targets(of feature: any Feature.Type) -> [String] {
        feature.targets.filter { actors.contains($0) || $0 == ActorKeys.deployment }
    }

    private func randomLine<F: Feature>(_ feature: F.Type, _ dice: inout Dice) throws -> Line {
        let operation = F.randomOperation(&dice)
        return try Line(feature, operation, target: dice.pick(targets(of: feature)))
    }

    private func openingLines<F: Feature>(_ feature: F.Type, _ dice: inout Dice) throws -> [Line] {
        try targets(of: feature).flatMap { target in
            try F.openingOperations(&dice).map { try Line(feature, $0, target: target) }
        }
    }

    private func closingLines<F: Feature>(_ feature: F.Type) throws -> [Line] {
        try targets(of: feature).flatMap { target in
            try F.closingOperations.map { try Line(feature, $0, target: target) }
        }
    }
}

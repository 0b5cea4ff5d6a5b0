/// Chooses the segments that a point-in-time restore downloads next. Performs no I/O.
struct SegmentQueue {
    private let catalog: Catalog
    private let time: UInt64
    /// The unread segments that start at or before the restore time.
    private(set) var required: ArraySlice<Segment.Name>
    /// The unread later segments, which can only show whether a partition is complete.
    private var later: ArraySlice<Segment.Name>
    /// The chains of the partitions for which that is still unknown.
    private var undecided: [Int: Catalog.Chain]

    init(_ segments: [Segment.Name], of chains: [Int: Catalog.Chain], in catalog: Catalog, at time: UInt64) {
        self.catalog = catalog
        self.time = time
        required = ArraySlice(segments.filter { $0.start <= time })
        later = ArraySlice(segments.filter { $0.start > time })
        undecided = chains
    }

    /// Removes and returns the next required segments. After those, returns one later segment at a time,
    /// until none can concern a partition whose completeness in `cut` is unknown.
    mutating func next(for cut: ConsistentCut) -> [Segment.Name]? {
        if !required.isEmpty {
            let names = Array(required.prefix(Timeline.concurrentRequestsMax))
            required.removeFirst(names.count)
            return names
        }
        undecided = undecided.filter { partition, _ in cut.logs[partition]?.isComplete(at: time) == false }
        while let name = later.popFirst() {
            let isRelevant = undecided.values.contains { catalog.mayContinue($0, in: name.generation) }
            if isRelevant { return [name] }
        }
        return nil
    }

    /// Stops reading for a partition once a mark shows how far its log must reach at the restore time.
    ///
    /// The mark of a required segment shows nothing, because it can count the records of an unread segment:
    /// partitions commit independently, so an upload can have earlier records than the one before it.
    mutating func didRead(_ mark: ShippingMark, of partition: Int, in segment: Segment.Name) {
        if segment.start > time, mark.completeAt > time { undecided[partition] = nil }
    }
}

extension RandomAccessCollection {
    /// Counts the leading elements that satisfy `isInPrefix` by binary search.
    /// - Requires: All elements that satisfy it precede all that do not.
    package func prefixCount(where isInPrefix: (Element) -> Bool) -> Int {
        var low = 0
        var high = count
        while low < high {
            let middle: Int = (low + high) / 2
            if isInPrefix(self[index(startIndex, offsetBy: middle)]) {
                low = middle + 1
            } else {
                high = middle
            }
        }
        return low
    }
}

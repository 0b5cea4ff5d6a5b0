import { Fragment, type ReactNode, memo } from "react"

/** A pattern, and the element for the text that it matches. */
type Rule = [pattern: RegExp, render: (match: RegExpExecArray) => ReactNode]

/**
 * Renders common Markdown as React elements. HTML, links and images stay text, because a model can be misled
 * into writing a URL that leaks the conversation.
 */
export const Markdown = memo(({ text }: { text: string }) =>
  <>{render(text.replaceAll("\r\n", "\n"), blockRules, paragraphs)}</>)

const blockRules: Rule[] = [
  // The closing fence is missing while a code block streams.
  [/^ *(`{3,})[^`\n]*\n([^]*?)(?:^ *\1$|(?![^]))/m, ([, , code]) => <pre><code>{code}</code></pre>],
  [/^#{1,6} (.+)/m, ([, title]) => <h2>{inline(title)}</h2>],
  [/^(\|.+)\n\|[ :|-]+$((?:\n\|.*)*)/m, ([, head, body]) => <table>
    <thead>{row(head, "th")}</thead>
    <tbody>{keyed(body.split("\n").slice(1).map(line => row(line, "td")))}</tbody>
  </table>],
  [/^[-*+] .*(?:\n(?:[-*+] | {2}).*)*/m, ([list]) => <ul>{items(list, /^[-*+] /m)}</ul>],
  [/^(\d{1,9})\. .*(?:\n(?:\d+\. | {2}).*)*/m,
    ([list, start]) => <ol start={Number(start)}>{items(list, /^\d+\. /m)}</ol>],
  [/^> .*(?:\n>.*)*/m, ([quote]) => <blockquote>{inline(quote.replace(/^> ?/gm, ""))}</blockquote>],
  [/^---+$/m, () => <hr />],
]

const inlineRules: Rule[] = [
  [/`([^`\n]+)`/, ([, code]) => <code>{code}</code>],
  [/\B\*\*([^*\s][^*\n]*)\*\*/, ([, text]) => <strong>{inline(text)}</strong>],
  [/(?<![\w*])\*([^*\s][^*\n]*)\*\B/, ([, text]) => <em>{inline(text)}</em>],
]

/** Repeatedly applies the rule that matches first, and passes the text between the matches to `plain`. */
function render(text: string, rules: Rule[], plain: (text: string) => ReactNode): ReactNode {
  const nodes: ReactNode[] = []
  for (let rest = text; ;) {
    const [first] = rules.flatMap(([pattern, element]) => {
      const match = pattern.exec(rest)
      return match ? [{ match, element }] : []
    }).sort((a, b) => a.match.index - b.match.index)
    if (!first) return keyed([...nodes, plain(rest)])
    nodes.push(plain(rest.slice(0, first.match.index)), first.element(first.match))
    rest = rest.slice(first.match.index + first.match[0].length)
  }
}

const keyed = (nodes: ReactNode[]) => nodes.map((node, index) => <Fragment key={index}>{node}</Fragment>)

const inline = (text: string): ReactNode => render(text, inlineRules, plain => plain)

const paragraphs = (text: string) =>
  keyed(text.split(/^\n+|\n{2,}/).filter(part => part.trim()).map(part => <p>{inline(part)}</p>))

/** The indented lines of an item can contain further blocks, such as a nested list. */
const items = (list: string, marker: RegExp) => keyed(list.split(marker).slice(1).map(item => {
  const [first, ...nested] = item.split("\n")
  const indent = new RegExp(`^${nested[0]?.match(/^ */)?.[0] ?? ""}`, "gm")
  return <li>{inline(first)}<Markdown text={nested.join("\n").replace(indent, "")} /></li>
}))

function row(line: string, Cell: "th" | "td") {
  const cells = line.trim().replace(/^\||\|$/g, "").split(/(?<!\\)\|/)
  return <tr>{keyed(cells.map(cell => <Cell>{inline(cell.trim().replaceAll("\\|", "|"))}</Cell>))}</tr>
}

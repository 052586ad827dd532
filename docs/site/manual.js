// Maps the repository to the site. A "file" is a path from the root of the repository, and a "page" is a path in the site's sources.
// The site has docs/ at its root, and the README as its home page.
// Every other file that a page links to is under source/, so the site needs no hosted repository.
import fs from 'node:fs'
import { posix as path } from 'node:path'

const homeFile = 'README.md'
export const indexFile = 'docs/README.md'

export const isExternal = (url) => /^([a-z][a-z0-9+.-]*:|\/\/)/i.test(url)

const isImage = (file) => /\.(png|svg|jpe?g)$/.test(file)

function pageOf(file) {
  if (file === homeFile) return 'index.md'
  if (file === indexFile) return 'contents.md'
  const page = file.startsWith('docs/') ? file.slice('docs/'.length) : `source/${file}`
  if (isImage(file)) return page
  if (file.endsWith('.md')) return page.replace(/(^|\/)README\.md$/, '$1index.md')
  return `${page.replaceAll('.', '-')}.md` // the router would take values.yaml for a download
}

// resolve returns the file that a link in another file names. A directory stands for its README.
function resolve(from, link) {
  let file = path.join(path.dirname(from), decodeURI(link))
  if (fs.statSync(file, { throwIfNoEntry: false })?.isDirectory()) file = path.join(file, 'README.md')
  if (file.startsWith('../') || !fs.existsSync(file)) throw new Error(`${from} links to ${link}, but the repository has no ${file}`)
  return file
}

// codeOrLink matches a fenced block, inline code, or a link or image, of which it captures the start and the path. Code is matched so that it is skipped.
const codeOrLink = /^ *```[^]*?^ *```|`[^`\n]+`|(\]\(|<img src=")([^)#\s"]+)/gm

// stage writes the pages of all files that are reachable from the index into dir, with their links rewritten.
export function stage(dir) {
  const files = new Set([homeFile, indexFile])
  for (const file of files) { // also visits the files that the loop adds
    const page = pageOf(file)
    let content = fs.readFileSync(file)
    if (file.endsWith('.md')) {
      content = content.toString().replace(codeOrLink, (match, start, link) => {
        if (!link || isExternal(link)) return match
        const target = resolve(file, link)
        files.add(target)
        return `${start}./${path.relative(path.dirname(page), pageOf(target))}`
      })
    } else if (!isImage(file)) {
      const fence = '`'.repeat(8)
      content = `# ${file}\n\n${fence}${path.extname(file).slice(1)}\n${content.toString().trimEnd()}\n${fence}\n`
    }
    fs.mkdirSync(path.join(dir, path.dirname(page)), { recursive: true })
    fs.writeFileSync(path.join(dir, page), content)
  }
}

// sidebar derives the navigation from the index: a heading is a group, and a table row that begins with a link is a page.
export function sidebar() {
  const sections = []
  let group
  for (const line of fs.readFileSync(indexFile, 'utf8').split('\n')) {
    const heading = line.match(/^(###?) (.+)/)
    const row = line.match(/^\| \[(.+?)\]\(([^)#]+)(#[^)]*)?\)/)
    if (heading?.[1] === '##') {
      group = { text: heading[2], items: [], collapsed: sections.length > 0 }
      sections.push(group)
    } else if (heading) {
      group = { text: heading[2], items: [] }
      sections.at(-1).items.push(group)
    } else if (row) {
      const [, text, link, anchor = ''] = row
      group.items.push({ text, link: `/${pageOf(resolve(indexFile, link))}${anchor}` })
    }
  }
  return sections
}

// Checks the built HTML. VitePress checks neither anchors nor the sidebar's links.
import fs from 'node:fs'
import path from 'node:path'
import { isExternal } from './manual.js'

// check returns the broken links and anchors of the site in dir, and the resources that its pages would load from other hosts.
export function check(dir, base) {
  const files = new Set(fs.readdirSync(dir, { recursive: true }))
  const pages = new Map([...files].filter((file) => file.endsWith('.html')).map((file) => [file, fs.readFileSync(path.join(dir, file), 'utf8')]))
  const problems = new Set()
  for (const [page, html] of pages) {
    // VitePress logs an error in a page's template, but still writes the page.
    if (page !== '404.html' && !html.includes('<h1')) problems.add(`${page} has no title, or failed to render`)
    for (const [, tag, link] of html.matchAll(/<(\w+)[^<>]*? (?:href|src)="([^"]*)"/g)) {
      if (isExternal(link)) {
        if (tag !== 'a' && !link.startsWith('data:')) problems.add(`${page} loads ${link} from another host`)
        continue
      }
      const url = new URL(link, `file://${base}${page}`)
      const target = decodeURI(url.pathname).replace(/\/$/, '/index.html').slice(base.length)
      if (!url.pathname.startsWith(base) || !files.has(target)) {
        problems.add(`${page} links to ${link}, which does not exist`)
      } else if (url.hash && !pages.get(target)?.includes(` id="${decodeURIComponent(url.hash.slice(1))}"`)) {
        problems.add(`${page} links to ${link}, which matches no heading`)
      }
    }
  }
  return [...problems]
}

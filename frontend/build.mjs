// Bundles the front end into the directory given as the first argument.
import { copyFileSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { build } from "esbuild";

const outdir = process.argv[2] ?? "../swarmpy/dashboard/static";
rmSync(outdir, { recursive: true, force: true });
await build({
  entryPoints: { app: "src/main.tsx", style: "src/styles/index.css" },
  outdir,
  bundle: true,
  splitting: true,
  format: "esm",
  target: ["es2022", "chrome123", "firefox120", "safari17.5"],
  loader: { ".woff2": "file" },
  assetNames: "[name]",
  minify: true,
  legalComments: "none",
  logLevel: "warning",
});
for (const name of ["index.html", "icon.svg"]) copyFileSync(`src/${name}`, `${outdir}/${name}`);

// The lock file also has the libraries' own dependencies, which are bundled too.
const { packages } = JSON.parse(readFileSync("package-lock.json", "utf8"));
const notices = Object.entries(packages)
  .filter(([path, { dev }]) => path && !dev)
  .map(([path, { version }]) => {
    const license = readFileSync(`${path}/LICENSE`, "utf8").trim();
    return `${path.replace("node_modules/", "")} ${version}\n\n${license}\n`;
  });
writeFileSync(`${outdir}/LICENSES.txt`, notices.join(`\n${"-".repeat(80)}\n\n`));

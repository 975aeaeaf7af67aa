import { defineConfig } from "vite";

// Fixed names: the agent embeds these files, and answers with an ETag.
export default defineConfig({
  base: "./",
  build: {
    modulePreload: false,
    rolldownOptions: {
      output: { entryFileNames: "app.js", chunkFileNames: "[name].js", assetFileNames: "app.[ext]" },
    },
  },
});

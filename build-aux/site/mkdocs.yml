# The settings of `make site`. pages.py adds the folders and the menu.
site_name: libkv
use_directory_urls: false # so that links also work without a server
theme:
  name: material
  font: false # the theme would load its fonts from another host
  features: [navigation.top]
extra:
  generator: false
extra_css: [site.css]
plugins:
  - search:
      separator: '[\s\-,:;=.()\[\]"*/]+'
markdown_extensions:
  - sane_lists
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true

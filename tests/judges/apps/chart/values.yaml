page: first
command: exec httpd -f -p 8080 -h /page
